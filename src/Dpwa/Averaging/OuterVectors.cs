using System.Numerics;
using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Averaging;

/// <summary>
/// The memory of the <see cref="OuterOptimizer"/>: two values per parameter, in float32 (float64 for float64 parameters).
/// It is native memory, so that it is available to the final merge as soon as it is freed. Pages are committed on first
/// write.
/// </summary>
internal sealed unsafe class OuterVectors : SafeHandleZeroOrMinusOneIsInvalid
{
    /// <summary>The offset of each piece in bytes, and that of the end.</summary>
    private readonly long[] _offsets;
    private readonly bool[] _isInitialized;

    public OuterVectors(ParameterLayout layout)
        : base(ownsHandle: true)
    {
        (_offsets, _isInitialized) = (new long[layout.Pieces.Length + 1], new bool[layout.Pieces.Length]);
        for (int i = 0; i < layout.Pieces.Length; i++)
        {
            int size = layout.Pieces[i].Tensor.Type.Size();
            int count = layout.Pieces[i].Tensor.Role == TensorRole.Parameter ? layout.Pieces[i].Length / size : 0;
            _offsets[i + 1] = _offsets[i] + 2L * count * Math.Max(size, sizeof(float));
        }

        SetHandle((nint)NativeMemory.Alloc((nuint)Bytes));
    }

    /// <summary>The size in bytes.</summary>
    public long Bytes => _offsets[^1];

    /// <summary>Returns the anchors of a piece, followed by its reserves. All are NaN at first.</summary>
    public Span<T> Of<T>(int piece)
        where T : unmanaged, IFloatingPointIeee754<T>
    {
        ObjectDisposedException.ThrowIf(IsClosed, this);
        var values = new Span<T>((byte*)handle + _offsets[piece], (int)((_offsets[piece + 1] - _offsets[piece]) / sizeof(T)));
        if (!_isInitialized[piece])
            values.Fill(T.NaN);
        _isInitialized[piece] = true;
        return values;
    }

    protected override bool ReleaseHandle()
    {
        NativeMemory.Free((void*)handle);
        return true;
    }
}
