using System.Numerics.Tensors;

namespace Dpwa.Tensors.Staging;

/// <summary>
/// Tracks a small sample of the parameters, and separates their changes into training <i>steps</i> and the
/// <i>corrections</i> that gossip applies in between. Corrections accumulate over calls without an optimizer step, as in
/// gradient accumulation.
/// </summary>
internal sealed class WeightSampler
{
    private const int Size = 4096;
    private const int MinPerTensor = 64;

    /// <summary>The maximum number of sampled tensors. On a device, each needs a separate copy.</summary>
    private const int MaxTensors = 32;

    private readonly Action<ReadOnlySpan<float>, ReadOnlySpan<float>> _stepped;
    private readonly ParameterLayout _layout;
    private readonly Piece[] _parts;
    private readonly byte[] _samples;
    private readonly float[] _last;
    private readonly float[] _change;
    private readonly float[] _correction;

    /// <param name="layout">The layout.</param>
    /// <param name="stepped">Called with each finite step, and with the correction since the step before.</param>
    public WeightSampler(ParameterLayout layout, Action<ReadOnlySpan<float>, ReadOnlySpan<float>> stepped)
    {
        int[] trained = [.. layout.Tensors.Index().Where(t => t.Item.Role == TensorRole.Parameter).Select(t => t.Index)];
        int tensors = Math.Min(trained.Length, MaxTensors);
        int perTensor = Math.Max(MinPerTensor, Size / Math.Max(1, tensors));
        HashSet<int> sampled = [.. Enumerable.Range(0, tensors).Select(i => trained[i * (trained.Length - 1) / Math.Max(1, tensors - 1)])];
        _parts =
        [
            .. from piece in layout.Pieces
               let length = Math.Min(piece.Length, perTensor * piece.Tensor.Type.Size() - piece.Start)
               where length > 0 && sampled.Contains(piece.Index)
               select piece with { Length = length },
        ];
        int count = _parts.Sum(part => part.Count);
        _last = new float[count];
        _change = new float[count];
        _correction = new float[count];
        _layout = layout;
        _samples = new byte[_parts.Sum(Padded)];
        _stepped = stepped;
    }

    /// <summary>The total size of the samples in bytes.</summary>
    public int Bytes => _samples.Length;

    /// <summary>The squared norm of the last finite step.</summary>
    public double LastStep { get; private set; }

    /// <summary>Creates a copy plan that always reads the samples.</summary>
    public CopyPlan CreatePlan()
    {
        var plan = new CopyPlan(_layout);
        Array.ForEach(_parts, part => plan.AlwaysRead(part));
        return plan;
    }

    /// <summary>Returns the transfers that read the samples into a buffer of a device.</summary>
    public DeviceTransfer[] Transfers(int buffer, int offset) =>
    [
        .. _parts.Select((part, i) => new DeviceTransfer(
            TransferAction.Read, new(part.Index, part.Start, part.Length), buffer, offset + _parts.Take(i).Sum(Padded))),
    ];

    /// <summary>Returns the samples of a model. They are valid until the next call.</summary>
    public ReadOnlySpan<byte> Of(IParameterSet model)
    {
        Span<byte> rest = _samples;
        foreach (Piece part in _parts)
        {
            part.In(model).CopyTo(rest);
            rest = rest[Padded(part)..];
        }

        return _samples;
    }

    /// <summary>Records the change since the last call as a training step. Returns its squared norm, which may not be finite.</summary>
    public double Trained(ReadOnlySpan<byte> samples)
    {
        double squared = TensorPrimitives.SumOfSquares(ChangeTo(samples));
        if (squared == 0)
            return 0;
        if (double.IsFinite(squared) && TensorPrimitives.IsFiniteAll<float>(_correction))
            _stepped(_change, _correction);
        Array.Clear(_correction);
        LastStep = double.IsFinite(squared) ? squared : LastStep;
        return squared;
    }

    /// <summary>Records the change since the last call as a gossip correction.</summary>
    public void Corrected(ReadOnlySpan<byte> samples) => TensorPrimitives.Add(_correction, ChangeTo(samples), _correction);

    /// <summary>Resets the baseline after the model has been replaced.</summary>
    public void Restart(IParameterSet model)
    {
        ChangeTo(Of(model));
        Array.Clear(_correction);
    }

    private static int Padded(Piece part) => part.Length + 7 & -8;

    private ReadOnlySpan<float> ChangeTo(ReadOnlySpan<byte> samples)
    {
        _last.CopyTo(_change, 0);
        Span<float> rest = _last;
        foreach (Piece part in _parts)
        {
            NarrowTypes.AsFloats(samples[..part.Length], part.Tensor.Type, rest).CopyTo(rest);
            rest = rest[part.Count..];
            samples = samples[Padded(part)..];
        }

        TensorPrimitives.Subtract(_last, _change, _change);
        return _change;
    }
}
