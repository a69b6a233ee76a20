using System.Numerics.Tensors;

namespace Dpwa.Benchmarks.Learning.Transformer.Rivals;

/// <summary>
/// SparseLoCo (arXiv 2508.15706). Each worker adds its progress to an error buffer, and sends the largest values of each chunk to all
/// others in 2 bits. Outer SGD applies their mean. Here one fragment is due in each step, so that the link is never idle.
/// </summary>
/// <param name="link">The link, which determines the density.</param>
/// <param name="initial">The first model.</param>
/// <param name="gain">The outer learning rate.</param>
/// <param name="interval">The number of steps between two updates of a value.</param>
internal sealed class SparseLoCo(LinkBudget link, float[] initial, double gain, int interval) : IRival
{
    private const int Chunk = 4096;
    private const float ErrorDecay = 0.95f;

    private readonly float[] _global = [.. initial];
    private readonly float[][] _errors = [.. Enumerable.Range(0, link.Workers).Select(_ => new float[initial.Length])];
    private readonly double _density = DensityFor(link.AllGatherBits(interval));

    public double MergeTime { get; } = link.AllReduceTime(StreamingDiLoCo.BitsPerValue);

    public void Synchronize(int step, float[][] models)
    {
        Range fragment = Lockstep.FragmentAt(step, interval, _global.Length);
        float[] update = Lockstep.Mean([.. models.Zip(_errors, (model, error) => Compress(model, error, fragment))]);
        Span<float> global = _global.AsSpan(fragment);
        TensorPrimitives.MultiplyAdd(update, (float)gain, global, global);
        foreach (float[] model in models)
            global.CopyTo(model.AsSpan(fragment));
    }

    /// <summary>Returns the largest share of values that fits into some bits, with 2 for each and the entropy of their positions.</summary>
    private static double DensityFor(double bitsPerValue) => Enumerable.Range(1, Chunk - 1)
        .Select(count => (double)count / Chunk)
        .TakeWhile(d => 2 * d - d * Math.Log2(d) - (1 - d) * Math.Log2(1 - d) <= bitsPerValue)
        .LastOrDefault(1.0 / Chunk);

    /// <summary>Returns what a worker sends. The rest of its progress stays in its error buffer.</summary>
    private float[] Compress(float[] model, float[] errors, Range fragment)
    {
        float[] sent = model[fragment];
        Span<float> error = errors.AsSpan(fragment);
        TensorPrimitives.Subtract(sent, _global.AsSpan(fragment), sent);
        TensorPrimitives.MultiplyAdd(error, ErrorDecay, sent, error);
        Array.Clear(sent);
        for (int chunk = 0, chunks = (sent.Length - 1) / Chunk + 1; chunk < chunks; chunk++)
        {
            Range part = Lockstep.FragmentAt(chunk, chunks, sent.Length);
            KeepLargest(error[part], sent.AsSpan(part));
        }

        TensorPrimitives.Subtract(error, sent, error);
        return sent;
    }

    /// <summary>The 2 bits are a sign and one of two sizes: the mean of the largest third, and that of the others.</summary>
    private void KeepLargest(ReadOnlySpan<float> values, Span<float> kept)
    {
        float[] sizes = new float[values.Length];
        TensorPrimitives.Abs(values, sizes);
        Array.Sort(sizes);
        int count = Math.Max(3, (int)Math.Round(_density * sizes.Length)), first = sizes.Length - count, large = sizes.Length - count / 3;
        float low = TensorPrimitives.Average<float>(sizes.AsSpan(first..large));
        float high = TensorPrimitives.Average<float>(sizes.AsSpan(large));
        for (int i = 0; i < values.Length; i++)
        {
            float size = Math.Abs(values[i]);
            kept[i] = size < sizes[first] ? 0 : MathF.CopySign(size < sizes[large] ? low : high, values[i]);
        }
    }
}
