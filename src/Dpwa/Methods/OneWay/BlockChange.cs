using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.OneWay;

/// <summary>The queued changes of one block, combined into an addition to all values, followed by updates of single values.</summary>
/// <remarks>
/// A block that collects too many updates is <i>crowded</i>, and takes the dense form <c>x ← factor·x + addition</c>. So a worker keeps its
/// progress in bounded memory, however slow it is.
/// </remarks>
/// <param name="spare">The memory of its stripe that is not in use.</param>
internal sealed class BlockChange(SpareMemory spare)
{
    private readonly List<UpdateChunk> _chunks = [];
    private byte[]? _addition;
    private byte[]? _factors;

    /// <summary>The block. Set it while there are no changes.</summary>
    public Piece Block { get; set; }

    /// <summary>Whether the block has the dense form, which a device cannot apply.</summary>
    public bool IsCrowded => _factors is not null;

    public bool HasAddition => _addition is not null;

    /// <summary>Where a <see cref="VisitJob"/> has copied the addition to. Any change of the addition clears it.</summary>
    public (long Number, int Offset) CopyOfAddition { get; set; }

    /// <summary>The updates in the form that a device takes; empty unless they were packed after the last change.</summary>
    public ReadOnlyMemory<IndexUpdate> PackedUpdates { get; set; }

    /// <summary>The memory of the updates, in either form.</summary>
    public int UpdateBytes => _chunks.Count * UpdateChunk.Bytes + (_factors?.Length ?? 0);

    /// <summary>The room that <see cref="CopyUpdatesTo"/> needs.</summary>
    public int MaxUpdates => Math.Min(Block.Count, _chunks.Count * UpdateChunk.Capacity);

    private ElementType Type => Block.Tensor.Type;

    /// <summary>The type of the addition and the factors. Small changes would underflow in float16.</summary>
    private ElementType DenseType => Type == ElementType.BFloat16 ? Type : ElementType.Float32;

    private Span<byte> Addition => _addition.AsSpan(0, Block.Count * DenseType.Size());

    /// <summary>Appends the addition of <c>scale·(y − z)</c>; see <see cref="BlockKernels.Add"/>.</summary>
    public void Add<T>(ReadOnlySpan<T> y, ReadOnlySpan<T> z, float scale)
        where T : unmanaged, INumberBase<T>
    {
        bool isFirst = TryCreateAddition();
        bool isVariance = Block.Tensor.IsNeverNegative;
        if (Type == ElementType.BFloat16)
            BlockKernels.Add<ushort, T>(Addition, y, z, scale, overwrites: isFirst);
        else
            BlockKernels.Add<float, T>(Addition, y, z, scale, overwrites: isFirst);

        // The addition now comes before the updates, which would scale it: a·(x + d) + b + (1 − a)·d = (a·x + b) + d.
        foreach (UpdateChunk chunk in _chunks)
        {
            for (int i = 0; i < chunk.Count; i++)
            {
                ref float offset = ref chunk.Offsets[i];
                float rest = (1 - chunk.Scale) * scale * BlockKernels.Difference(y, z, chunk.Indices[i]);
                offset += isVariance ? Math.Max(rest, -Math.Abs(offset) / 2) : rest;
            }
        }
    }

    /// <summary>Appends updates.</summary>
    public void Update(ReadOnlySpan<int> indices, float scale, ReadOnlySpan<float> offsets)
    {
        PackedUpdates = default;
        int done = 0;
        while (done < indices.Length)
        {
            UpdateChunk chunk = GetOrAddChunk(scale);
            done += chunk.Append(indices[done..], offsets[done..]);
        }
    }

    /// <summary>Moves the updates into the dense form.</summary>
    public void MakeDense()
    {
        if (TryCreateAddition())
            Addition.Clear();
        if (_factors is null)
        {
            Span<float> ones = stackalloc float[Block.Count];
            ones.Fill(1);
            _factors = new byte[Addition.Length];
            NarrowTypes.FromFloats(ones, DenseType, _factors);
        }

        foreach (UpdateChunk chunk in _chunks)
        {
            chunk.ApplyTo(Addition, DenseType);
            chunk.Offsets.Clear();
            chunk.ApplyTo(_factors, DenseType);
        }

        ReleaseChunks();
    }

    /// <summary>Writes one update for each value that has any, with its index in the tensor. Returns their number.</summary>
    public int CopyUpdatesTo(Span<IndexUpdate> updates)
    {
        if (PackedUpdates.IsEmpty)
            return Pack(updates);
        PackedUpdates.Span.CopyTo(updates);
        return PackedUpdates.Length;
    }

    /// <summary>Writes the addition as elements of the block's type.</summary>
    public void CopyAdditionTo(Span<byte> elements)
    {
        if (Type == DenseType)
            Addition.CopyTo(elements);
        else
            NarrowTypes.FromFloats(MemoryMarshal.Cast<byte, float>(Addition), Type, elements);
    }

    /// <summary>Applies the changes to the elements of the block.</summary>
    public void ApplyTo(Span<byte> elements)
    {
        if (HasAddition)
            ApplyDense(elements);
        foreach (UpdateChunk chunk in _chunks)
            chunk.ApplyTo(elements, Type);
    }

    /// <summary>Removes all changes.</summary>
    public void Clear()
    {
        // A worker that has only paused no longer needs the memory of the dense form.
        if (_addition is not null && !IsCrowded)
            spare.Additions.Push(_addition);
        _addition = null;
        _factors = null;
        PackedUpdates = default;
        ReleaseChunks();
    }

    private int Pack(Span<IndexUpdate> updates)
    {
        Span<ushort> numbers = stackalloc ushort[Block.Count];
        int first = Block.Start / Type.Size();
        int count = 0;
        foreach (UpdateChunk chunk in _chunks)
            count = chunk.MergeInto(updates, count, numbers, first);
        return count;
    }

    /// <summary>Returns the last chunk if it has room and the given scale, and otherwise appends an empty one.</summary>
    private UpdateChunk GetOrAddChunk(float scale)
    {
        if (_chunks is [.., var last] && last.Count < UpdateChunk.Capacity && last.Scale == scale)
            return last;

        UpdateChunk next = spare.Chunks.TryPop(out UpdateChunk? free) ? free : new UpdateChunk();
        next.Count = 0;
        next.Scale = scale;
        _chunks.Add(next);
        return next;
    }

    private void ReleaseChunks()
    {
        foreach (UpdateChunk chunk in _chunks)
            spare.Chunks.Push(chunk);
        _chunks.Clear();
    }

    private void ApplyDense(Span<byte> elements)
    {
        if (IsCrowded || Type != DenseType || Block.Tensor.IsNeverNegative)
            ApplyInFloat64(elements);
        else if (Type == ElementType.BFloat16)
            BlockKernels.Add<ushort, ushort>(elements, MemoryMarshal.Cast<byte, ushort>(Addition));
        else
            BlockKernels.Add<float, float>(elements, MemoryMarshal.Cast<byte, float>(Addition));
    }

    /// <summary>The general form, for all types. A variance falls by at most half.</summary>
    [SkipLocalsInit]
    private void ApplyInFloat64(Span<byte> elements)
    {
        Span<double> x = NarrowTypes.ToDoubles(elements, Type, stackalloc double[Block.Count]);
        Span<double> other = stackalloc double[Block.Count];
        if (IsCrowded)
            TensorPrimitives.Multiply(x, NarrowTypes.ToDoubles(_factors, DenseType, other), x);
        NarrowTypes.ToDoubles(Addition, DenseType, other);
        for (int i = 0; Block.Tensor.IsNeverNegative && i < x.Length; i++)
            other[i] = Math.Max(other[i], -x[i] / 2);
        TensorPrimitives.Add(x, other, x);
        NarrowTypes.FromDoubles(x, Type, elements);
    }

    /// <summary>Precedes each change of the addition. Returns true if there was none yet, so that its values are undefined.</summary>
    private bool TryCreateAddition()
    {
        CopyOfAddition = default;
        PackedUpdates = default;
        if (HasAddition)
            return false;
        int bytes = WeightBlock.MaxLength * DenseType.Size();
        _addition = spare.Additions.TryPop(out byte[]? free) && free.Length >= bytes ? free : new byte[bytes];
        return true;
    }
}

/// <summary>The memory that a stripe reuses, so that a warm step allocates nothing.</summary>
internal sealed class SpareMemory
{
    public Stack<BlockChange> Changes { get; } = [];

    public Stack<UpdateChunk> Chunks { get; } = [];

    public Stack<byte[]> Additions { get; } = [];
}
