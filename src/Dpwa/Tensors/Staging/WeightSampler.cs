using System.Numerics.Tensors;

namespace Dpwa.Tensors.Staging;

/// <summary>
/// Tracks a small sample of the parameters, and separates their changes into training <i>steps</i> and the
/// <i>corrections</i> that gossip applies in between. Corrections accumulate over calls without an optimizer step, as in
/// gradient accumulation.
/// </summary>
/// <remarks>
/// The policies need to know how far training and gossip each move the model, but comparing all weights in every step would
/// be expensive. So this class remembers the first elements of a few tensors as a <i>baseline</i>. A method calls
/// <see cref="RecordStep"/> before it applies the peers' updates, and <see cref="RecordCorrection"/> afterwards. Each call measures
/// the change and moves the baseline. The class takes no locks, so only one thread may use it at a time.
/// </remarks>
internal sealed class WeightSampler
{
    /// <summary>The number of weights to sample. The sampled tensors get equal shares of it.</summary>
    private const int TargetSamples = 4096;

    /// <summary>The smallest of those shares.</summary>
    private const int MinPerTensor = 64;

    /// <summary>The maximum number of sampled tensors. On a device, each needs a separate copy.</summary>
    private const int MaxTensors = 32;

    private readonly Action<ReadOnlySpan<float>, ReadOnlySpan<float>> _stepped;
    private readonly ParameterLayout _layout;
    private readonly Piece[] _parts;
    private readonly byte[] _samples;
    private readonly float[] _baseline;
    private readonly float[] _change;
    private readonly float[] _correction;

    /// <param name="layout">The layout.</param>
    /// <param name="stepped">Called with each finite step, and with the correction since the step before.</param>
    public WeightSampler(ParameterLayout layout, Action<ReadOnlySpan<float>, ReadOnlySpan<float>> stepped)
    {
        _parts = ChooseParts(layout);
        int count = _parts.Sum(part => part.Count);
        _baseline = new float[count];
        _change = new float[count];
        _correction = new float[count];
        _layout = layout;
        _samples = new byte[_parts.Sum(PaddedLength)];
        _stepped = stepped;
    }

    /// <summary>The total size of the samples in bytes.</summary>
    public int Bytes => _samples.Length;

    /// <summary>The squared norm of the last finite step.</summary>
    public double LastStepSquaredNorm { get; private set; }

    /// <summary>Creates a copy plan that always reads the samples.</summary>
    public CopyPlan CreatePlan()
    {
        var plan = new CopyPlan(_layout);
        foreach (Piece part in _parts)
            plan.AlwaysRead(part);
        return plan;
    }

    /// <summary>Returns the transfers that read the samples into a buffer of a device.</summary>
    public DeviceTransfer[] Transfers(int buffer, int offset)
    {
        var transfers = new List<DeviceTransfer>();
        foreach (Piece part in _parts)
        {
            var range = new TensorRange(part.Index, part.Start, part.Length);
            transfers.Add(new DeviceTransfer(TransferAction.Read, range, buffer, offset));
            offset += PaddedLength(part);
        }

        return [.. transfers];
    }

    /// <summary>Returns the samples of a model. They are valid until the next call.</summary>
    public ReadOnlySpan<byte> ReadSamples(IParameterSet model)
    {
        Span<byte> rest = _samples;
        foreach (Piece part in _parts)
        {
            part.In(model).CopyTo(rest);
            rest = rest[PaddedLength(part)..];
        }

        return _samples;
    }

    /// <summary>Records the change since the last call as a training step. Returns its squared norm, which may not be finite.</summary>
    public double RecordStep(ReadOnlySpan<byte> samples)
    {
        double squared = TensorPrimitives.SumOfSquares(AdvanceBaseline(samples));
        if (squared == 0)
            return 0;
        if (double.IsFinite(squared) && TensorPrimitives.IsFiniteAll<float>(_correction))
            _stepped(_change, _correction);
        Array.Clear(_correction);
        if (double.IsFinite(squared))
            LastStepSquaredNorm = squared;
        return squared;
    }

    /// <summary>Records the change since the last call as a gossip correction.</summary>
    public void RecordCorrection(ReadOnlySpan<byte> samples) => TensorPrimitives.Add(_correction, AdvanceBaseline(samples), _correction);

    /// <summary>Resets the baseline after the model has been replaced.</summary>
    public void Restart(IParameterSet model)
    {
        AdvanceBaseline(ReadSamples(model));
        Array.Clear(_correction);
    }

    /// <summary>Returns the first elements of some parameters, which are spaced evenly from the first to the last.</summary>
    private static Piece[] ChooseParts(ParameterLayout layout)
    {
        int[] trained = [.. layout.Tensors.Index().Where(t => t.Item.Role == TensorRole.Parameter).Select(t => t.Index)];
        int tensors = Math.Min(trained.Length, MaxTensors);
        int intervals = Math.Max(1, tensors - 1);
        var sampled = new HashSet<int>();
        for (int i = 0; i < tensors; i++)
            sampled.Add(trained[i * (trained.Length - 1) / intervals]);

        int perTensor = Math.Max(MinPerTensor, TargetSamples / Math.Max(1, tensors));
        var parts = new List<Piece>();
        foreach (Piece piece in layout.Pieces)
        {
            int sampledBytes = perTensor * piece.Tensor.Type.Size();
            int length = Math.Min(piece.Length, sampledBytes - piece.Start);
            if (length > 0 && sampled.Contains(piece.Index))
                parts.Add(piece with { Length = length });
        }

        return [.. parts];
    }

    /// <summary>Rounds a part's length up to a multiple of the largest element size, so that the next part is aligned.</summary>
    private static int PaddedLength(Piece part) => (part.Length + sizeof(double) - 1) & -sizeof(double);

    /// <summary>Makes the samples the new baseline, and returns their difference from the old one.</summary>
    private ReadOnlySpan<float> AdvanceBaseline(ReadOnlySpan<byte> samples)
    {
        _baseline.CopyTo(_change, 0);
        Span<float> rest = _baseline;
        foreach (Piece part in _parts)
        {
            // For float32, AsFloats returns the samples themselves and leaves the buffer alone, so the copy is needed.
            NarrowTypes.AsFloats(samples[..part.Length], part.Tensor.Type, rest).CopyTo(rest);
            rest = rest[part.Count..];
            samples = samples[PaddedLength(part)..];
        }

        TensorPrimitives.Subtract(_baseline, _change, _change);
        return _change;
    }
}
