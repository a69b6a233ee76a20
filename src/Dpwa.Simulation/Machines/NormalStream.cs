using Dpwa.Tensors;

namespace Dpwa.Simulation.Machines;

/// <summary>
/// A random number generator that depends on a seed and a purpose, and is the same in every version of .NET. It is SplitMix64 (Steele, Lea
/// and Flood, 2014) with a state of 8 bytes, so that each of thousands of workers can have its own. Normal numbers use the Box-Muller
/// transform.
/// </summary>
internal struct NormalStream(long seed, params ReadOnlySpan<long> uses)
{
    private ulong _state = Key(seed, uses);

    /// <summary>Returns a uniform number in (0, 1).</summary>
    public double NextUniform()
    {
        _state = Key((long)_state);
        return ToUniform(_state);
    }

    /// <summary>Returns a normal number with mean 0 and variance 1.</summary>
    public double NextNormal()
    {
        double radius = Math.Sqrt(-2 * Math.Log(NextUniform()));
        return radius * Math.Cos(2 * Math.PI * NextUniform());
    }

    /// <summary>Returns the uniform number in (0, 1) for a seed and a purpose. It does not depend on earlier calls.</summary>
    public static double Uniform(long seed, params ReadOnlySpan<long> uses) => ToUniform(Key(seed, uses));

    /// <summary>Returns a number for a seed and for the keys that distinguish its uses, such as a repetition or a worker.</summary>
    public static ulong Key(long seed, params ReadOnlySpan<long> uses)
    {
        const ulong golden = 0x9E3779B97F4A7C15;
        ulong key = SplitMix64.Mix((ulong)seed + golden);
        foreach (long use in uses)
            key = SplitMix64.Mix((key ^ (ulong)use) + golden);
        return key;
    }

    private static double ToUniform(ulong bits) => ((bits >> 12) + 0.5) / (1UL << 52);
}
