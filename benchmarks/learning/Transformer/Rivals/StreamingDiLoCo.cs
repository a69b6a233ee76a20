using System.Numerics.Tensors;

namespace Dpwa.Benchmarks.Learning.Transformer.Rivals;

/// <summary>
/// Streaming DiLoCo (arXiv 2501.18512). After each step, the workers all-reduce the outer gradient of one fragment in 4 bits, and SGD with
/// Nesterov momentum applies it to the global model.
/// </summary>
/// <param name="link">The link.</param>
/// <param name="initial">The first model.</param>
/// <param name="gain">The outer learning rate divided by 1 − momentum. The paper's 0.4 and 0.9 are a gain of 4.</param>
/// <param name="momentum">The outer momentum.</param>
internal sealed class StreamingDiLoCo(LinkBudget link, float[] initial, double gain, double momentum) : IRival
{
    /// <summary>4 bits for each value, and a float32 scale for each group.</summary>
    public const double BitsPerValue = 4 + 32.0 / Group;

    private const int Group = 256;

    private readonly float[] _global = [.. initial], _buffer = new float[initial.Length];

    public double MergeTime { get; } = link.AllReduceTime(BitsPerValue);

    public void Synchronize(int step, float[][] models)
    {
        Range fragment = Lockstep.FragmentAt(step, Math.Max(1, (int)Math.Round(MergeTime)), _global.Length);
        float[] progress = Lockstep.Mean([.. models.Select(model => QuantizedProgress(model, fragment))]);
        Span<float> global = _global.AsSpan(fragment), buffer = _buffer.AsSpan(fragment);
        TensorPrimitives.MultiplyAdd(buffer, (float)momentum, progress, buffer);
        TensorPrimitives.MultiplyAdd(buffer, (float)momentum, progress, progress);
        TensorPrimitives.MultiplyAdd(progress, (float)(gain * (1 - momentum)), global, global);
        foreach (float[] model in models)
            global.CopyTo(model.AsSpan(fragment));
    }

    /// <summary>Rounds a worker's progress to the paper's format E3M0: a sign, and one of seven powers of two or zero.</summary>
    private float[] QuantizedProgress(float[] model, Range fragment)
    {
        float[] progress = model[fragment];
        TensorPrimitives.Subtract(progress, _global.AsSpan(fragment), progress);
        for (int first = 0; first < progress.Length; first += Group)
        {
            Span<float> group = progress.AsSpan(first, Math.Min(Group, progress.Length - first));
            float scale = Math.Abs(TensorPrimitives.MaxMagnitude<float>(group));
            foreach (ref float value in group)
            {
                // Between two powers of two, the nearest one changes at 3/4 of the larger.
                float size = scale > 0 ? Math.Abs(value) / scale : 0;
                value = size < 1f / 128 ? 0 : MathF.CopySign(MathF.ScaleB(scale, Math.Max(-6, MathF.ILogB(size / 0.75f))), value);
            }
        }

        return progress;
    }
}
