using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>
/// Samples how the parameters change: by the trainer's steps, and by the corrections of gossip between them. Calls without a step, as in
/// gradient accumulation, only add to the correction.
/// </summary>
internal sealed class StepSampler
{
    private const int Size = 4096, MinPerTensor = 64;

    private readonly Piece[] _pieces;
    private readonly float[] _step;
    private float[] _correction, _pending;

    public StepSampler(ParameterLayout layout)
    {
        Piece[] firsts = [.. layout.Pieces.Where(piece => piece is { Start: 0, Tensor.Role: TensorRole.Parameter })];
        int perTensor = Math.Max(MinPerTensor, Size / Math.Max(1, firsts.Length));
        _pieces = [.. firsts.Select(piece => piece with { Length = Math.Min(piece.Length, perTensor * piece.Tensor.Type.Size()) })];
        int count = _pieces.Sum(piece => piece.Length / piece.Tensor.Type.Size());
        (_step, _correction, _pending) = (new float[count], new float[count], new float[count]);
    }

    /// <summary>The last step.</summary>
    public ReadOnlySpan<float> Step => _step;

    /// <summary>The correction between that step and the one before.</summary>
    public ReadOnlySpan<float> Correction => _correction;

    /// <summary>Compares the live model and the newest state with their common ancestor. Returns true if the trainer has stepped.</summary>
    public bool Observe(IParameterSet model, Snapshot newest, Snapshot synced)
    {
        Array.Clear(_step);
        int at = 0;
        foreach (Piece piece in _pieces)
            at += AddDifference(piece.In(model), piece.In(synced), piece.Tensor.Type, _step.AsSpan(at));
        bool hasStepped = _step.AsSpan().ContainsAnyExcept(0);
        if (hasStepped)
        {
            (_correction, _pending) = (_pending, _correction);
            Array.Clear(_pending);
        }

        at = 0;
        foreach (Piece piece in newest == synced ? [] : _pieces)
            at += AddDifference(piece.In(newest), piece.In(synced), piece.Tensor.Type, _pending.AsSpan(at));
        return hasStepped;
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
