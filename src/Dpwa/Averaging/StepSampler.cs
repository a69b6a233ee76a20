using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>
/// Tracks a small sample of the parameters, and separates their changes into training <i>steps</i> and the
/// <i>corrections</i> that gossip applies in between. Corrections accumulate over calls without an optimizer step, as in
/// gradient accumulation.
/// </summary>
internal sealed class StepSampler
{
    private const int Size = 4096, MinPerTensor = 64;

    /// <summary>The maximum number of sampled tensors. On a device, each needs a separate copy.</summary>
    private const int MaxTensors = 32;

    private readonly (int Index, Piece Part)[] _samples;
    private readonly byte[] _last, _now;
    private readonly float[] _step;
    private float[] _correction, _pending;

    public StepSampler(ParameterLayout layout)
    {
        int[] trained = [.. layout.Tensors.Index().Where(t => t.Item.Role == TensorRole.Parameter).Select(t => t.Index)];
        int tensors = Math.Min(trained.Length, MaxTensors), perTensor = Math.Max(MinPerTensor, Size / Math.Max(1, tensors));
        HashSet<int> sampled = [.. Enumerable.Range(0, tensors).Select(i => trained[i * (trained.Length - 1) / Math.Max(1, tensors - 1)])];
        _samples =
        [
            .. from piece in layout.Pieces.Index()
               let length = Math.Min(piece.Item.Length, perTensor * piece.Item.Tensor.Type.Size() - piece.Item.Start)
               where length > 0 && sampled.Contains(piece.Item.Index)
               select (piece.Index, piece.Item with { Length = length }),
        ];
        int count = _samples.Sum(sample => sample.Part.Length / sample.Part.Tensor.Type.Size());
        (_step, _correction, _pending) = (new float[count], new float[count], new float[count]);
        Bytes = _samples.Sum(sample => Padded(sample.Part));
        (_last, _now) = (new byte[Bytes], new byte[Bytes]);
    }

    /// <summary>The total size of the samples in bytes.</summary>
    public int Bytes { get; }

    /// <summary>The last step.</summary>
    public ReadOnlySpan<float> Step => _step;

    /// <summary>The correction between that step and the one before.</summary>
    public ReadOnlySpan<float> Correction => _correction;

    /// <summary>Adds the samples to the ranges that a plan always reads.</summary>
    public void AddTo(CopyPlan plan)
    {
        foreach ((int index, Piece part) in _samples)
            plan.AlwaysRead(index, part.Length);
    }

    /// <summary>Appends the transfers that read the samples into a buffer of a device.</summary>
    public void ListTransfers(List<DeviceTransfer> transfers, int buffer, int offset)
    {
        foreach ((_, Piece part) in _samples)
        {
            transfers.Add(new(TransferAction.Read, new(part.Index, part.Start, part.Length), buffer, offset));
            offset += Padded(part);
        }
    }

    /// <summary>Returns the samples of a model. They are valid until the next call.</summary>
    public ReadOnlySpan<byte> Of(IParameterSet model)
    {
        Span<byte> rest = _now;
        foreach ((_, Piece part) in _samples)
        {
            part.In(model).CopyTo(rest);
            rest = rest[Padded(part)..];
        }

        return _now;
    }

    /// <summary>Returns true if the samples have changed since they were last recorded; otherwise, false.</summary>
    public bool HasChanged(IParameterSet model) => !Of(model).SequenceEqual(_last);

    /// <summary>Records the change since the last call as a training step. Returns true if anything changed.</summary>
    public bool Trained(ReadOnlySpan<byte> samples)
    {
        Array.Clear(_step);
        AddChange(samples, _step);
        if (!_step.AsSpan().ContainsAnyExcept(0))
            return false;
        (_correction, _pending) = (_pending, _correction);
        Array.Clear(_pending);
        return true;
    }

    /// <summary>Records the change since the last call as a gossip correction.</summary>
    public void Corrected(ReadOnlySpan<byte> samples) => AddChange(samples, _pending);

    /// <summary>Resets the baseline after the model has been replaced.</summary>
    public void Restart(IParameterSet model)
    {
        AddChange(Of(model), _pending);
        Array.Clear(_pending);
    }

    private static int Padded(in Piece part) => part.Length + 7 & -8;

    private void AddChange(ReadOnlySpan<byte> samples, Span<float> sum)
    {
        Span<byte> last = _last;
        foreach ((_, Piece part) in _samples)
        {
            ReadOnlySpan<byte> now = samples[..part.Length];
            sum = sum[AddDifference(now, last[..now.Length], part.Tensor.Type, sum)..];
            now.CopyTo(last);
            samples = samples[Padded(part)..];
            last = last[Padded(part)..];
        }
    }

    /// <summary>Adds <c>after − before</c> to a sum. Returns the number of elements.</summary>
    private static int AddDifference(ReadOnlySpan<byte> after, ReadOnlySpan<byte> before, ElementType type, Span<float> sum)
    {
        int size = type.Size(), count = after.Length / size;
        if (type == ElementType.Float32)
        {
            Blend.Add(sum[..count], MemoryMarshal.Cast<byte, float>(after), MemoryMarshal.Cast<byte, float>(before), default, false);
            return count;
        }

        for (int i = 0; i < count; i++)
            sum[i] += (float)(type.Read(after[(i * size)..]) - type.Read(before[(i * size)..]));
        return count;
    }
}
