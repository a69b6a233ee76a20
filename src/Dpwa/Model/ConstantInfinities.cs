using System.Runtime.InteropServices;

namespace Dpwa.Model;

/// <summary>
/// Hides infinities that are part of the initial model, such as −∞ in a parameter that masks an output. Peers see a
/// harmless finite value instead, and the local infinity is preserved until training makes it finite.
/// </summary>
internal sealed class ConstantInfinities
{
    private readonly List<(int Tensor, int Offset, ulong Bits)> _values = [];
    private readonly ParameterLayout _layout;

    private ConstantInfinities(ParameterLayout layout) => _layout = layout;

    /// <summary>Finds the values in a model before its first step.</summary>
    public static ConstantInfinities Find(IParameterSet model, ParameterLayout layout)
    {
        var found = new ConstantInfinities(layout);
        for (int i = 0; i < layout.Tensors.Length; i++)
        {
            if (!FiniteCopy.IsFinite(model.Segment(i), layout.Tensors[i].Type))
                found.AddFrom(model.Segment(i), i);
        }

        return found;
    }

    /// <summary>The first tensor with such values; null if there is none.</summary>
    public string? Tensor => _values.Count > 0 ? _layout.Tensors[_values[0].Tensor].Name : null;

    /// <summary>Adds the tensors with such values to the ranges that a plan always reads.</summary>
    public void AddTo(CopyPlan plan)
    {
        HashSet<int> tensors = [.. _values.Select(value => value.Tensor)];
        foreach ((int index, Piece piece) in _layout.Pieces.Index().Where(piece => tensors.Contains(piece.Item.Index)))
            plan.AlwaysRead(index, piece.Length);
    }

    /// <summary>Replaces the values: with 1 in a running variance, and with 0 elsewhere.</summary>
    public void Hide(IParameterSet model)
    {
        for (int i = _values.Count - 1; i >= 0; i--)
        {
            (int tensor, int offset, _) = _values[i];
            TensorInfo info = _layout.Tensors[tensor];
            Span<byte> value = model.Segment(tensor).Slice(offset, info.Type.Size());
            if (FiniteCopy.IsFinite(value, info.Type))
                _values.RemoveAt(i);
            else if (info.Role != TensorRole.Parameter && info.Name.EndsWith("var", StringComparison.Ordinal))
                WriteOne(value, info.Type);
            else
                value.Clear();
        }
    }

    /// <summary>Puts the values back.</summary>
    public void Restore(IParameterSet model)
    {
        foreach ((int tensor, int offset, ulong bits) in _values)
            MemoryMarshal
                .AsBytes(new ReadOnlySpan<ulong>(in bits))[.._layout.Tensors[tensor].Type.Size()]
                .CopyTo(model.Segment(tensor)[offset..]);
    }

    private void AddFrom(ReadOnlySpan<byte> values, int tensor)
    {
        TensorInfo info = _layout.Tensors[tensor];
        int size = info.Type.Size();
        for (int offset = 0; offset < values.Length; offset += size)
        {
            ReadOnlySpan<byte> value = values.Slice(offset, size);

            // A NaN parameter is an error rather than a constant, so leave it to be reported.
            if (FiniteCopy.IsFinite(value, info.Type) || (info.Role == TensorRole.Parameter && double.IsNaN(info.Type.Read(value))))
                continue;
            ulong bits = 0;
            value.CopyTo(MemoryMarshal.AsBytes(new Span<ulong>(ref bits)));
            _values.Add((tensor, offset, bits));
        }
    }

    private static void WriteOne(Span<byte> value, ElementType type)
    {
        switch (type)
        {
            case ElementType.Float32:
                MemoryMarshal.Write(value, 1f);
                break;
            case ElementType.Float64:
                MemoryMarshal.Write(value, 1d);
                break;
            case ElementType.Float16:
                MemoryMarshal.Write(value, Half.One);
                break;
            default:
                MemoryMarshal.Write(value, (ushort)(BitConverter.SingleToUInt32Bits(1) >> 16));
                break;
        }
    }
}
