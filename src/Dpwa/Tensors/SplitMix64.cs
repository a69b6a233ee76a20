namespace Dpwa.Tensors;

/// <summary>The finalizer of SplitMix64 (Steele et al., 2014), for pseudorandom values that are the same in every process.</summary>
internal static class SplitMix64
{
    public static ulong Mix(ulong x)
    {
        x = (x ^ (x >> 30)) * 0xBF58476D1CE4E5B9;
        x = (x ^ (x >> 27)) * 0x94D049BB133111EB;
        return x ^ (x >> 31);
    }
}
