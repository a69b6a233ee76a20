using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.OneWay;

/// <summary>The queued changes of one block, combined into an addition to all values, followed by updates of single values.</summary>
/// <remarks>
/// A block that collects many updates with the same factor s is <i>crowded</i>, and takes the dense form <c>x ← sⁿ·x + addition</c>, with
/// a count n for each value. So a slow worker keeps all its progress in 3 bytes per weight for bfloat16, and in 5 for other types.
/// </remarks>
/// <param name="spare">The arrays for additions that are not in use.</param>
internal sealed class BlockChange(Stack<byte[]> spare)
{
    /// <summary>The number of updates that take as much memory as the dense form for bfloat16.</summary>
    private const int ManyUpdates = WeightBlock.MaxLength / 4;

    /// <summary>The largest factor for the dense form. Its power is negligible when a count saturates.</summary>
    private const float MaxDenseScale = 0.9f;

    private readonly List<IndexUpdate> _updates = [];
    private byte[]? _addition, _counts;
    private float _scale;

    /// <summary>The block. Set it while there are no changes.</summary>
    public Piece Block { get; set; }

    /// <summary>Whether the block has the dense form, which a device cannot apply.</summary>
    public bool IsCrowded => _counts is not null;

    /// <summary>The addition, as elements of <see cref="AdditionType"/>; empty if there is none.</summary>
    public Span<byte> Addition => _addition is null ? [] : _addition.AsSpan(0, AdditionBytes);

    /// <summary>The updates, in their order.</summary>
    public Span<IndexUpdate> Updates => CollectionsMarshal.AsSpan(_updates);

    private ElementType Type => Block.Tensor.Type;

    private ElementType AdditionType => Type == ElementType.BFloat16 ? Type : ElementType.Float32;

    private int AdditionBytes => Block.Count * AdditionType.Size();

    /// <summary>Appends an addition.</summary>
    public void Add(ReadOnlySpan<float> change, float scale)
    {
        bool isFirst = TryCreateAddition();
        if (Type == ElementType.BFloat16)
            BlockKernels.Add<ushort, float>(Addition, change, scale, overwrites: isFirst);
        else
            BlockKernels.Add<float, float>(Addition, change, scale, overwrites: isFirst);

        // The addition now comes before the updates, which would scale it: a·(x + d) + b + (1 − a)·d = (a·x + b) + d.
        foreach (ref IndexUpdate update in Updates)
            update = update with { Offset = update.Offset + (1 - update.Scale) * scale * change[update.Index] };
    }

    /// <summary>Appends updates.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void Update(ReadOnlySpan<int> indices, float scale, ReadOnlySpan<float> offsets)
    {
        bool isDense = (IsCrowded || (_updates.Count > 0 && _updates.Count + indices.Length > ManyUpdates)) && CanBeDense(scale);
        if (!isDense && _updates.Count + indices.Length > WeightBlock.MaxLength)
            Coalesce();

        // The list would double its memory.
        int count = _updates.Count + indices.Length;
        if (count > _updates.Capacity)
            _updates.Capacity = count + count / 16;
        CollectionsMarshal.SetCount(_updates, count);
        Span<IndexUpdate> added = Updates[^indices.Length..];
        for (int i = 0; i < added.Length; i++)
            added[i] = new(indices[i], scale, offsets[i]);
        if (isDense)
            MakeDense(scale);
    }

    /// <summary>Combines the updates of each index into one.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void Coalesce()
    {
        Span<IndexUpdate> updates = Updates;
        Span<short> positions = stackalloc short[updates.IsEmpty ? 0 : WeightBlock.MaxLength];
        short count = 0;
        foreach (IndexUpdate next in updates)
        {
            // Positions count from 1, so that 0 means none.
            ref short position = ref positions[next.Index];
            if (position == 0)
            {
                updates[(position = ++count) - 1] = next;
                continue;
            }

            ref IndexUpdate earlier = ref updates[position - 1];
            earlier = new(next.Index, next.Scale * earlier.Scale, next.Scale * earlier.Offset + next.Offset);
        }

        CollectionsMarshal.SetCount(_updates, count);
    }

    /// <summary>Writes the addition as elements of the block's type.</summary>
    public void CopyAdditionTo(Span<byte> elements)
    {
        if (Type == AdditionType)
            Addition.CopyTo(elements);
        else
            NarrowTypes.FromFloats(MemoryMarshal.Cast<byte, float>(Addition), Type, elements);
    }

    /// <summary>Applies the changes to the elements of the block.</summary>
    public void ApplyTo(Span<byte> elements)
    {
        if (_counts is not null)
            ScaleDense(elements, _counts);
        if (_addition is not null)
            AddTo(elements);
        Apply(Updates, elements, Type);
    }

    /// <summary>Removes all changes.</summary>
    public void Clear()
    {
        // A worker that has only paused needs the memory of the dense form no longer.
        if (_addition is not null && !IsCrowded)
            spare.Push(_addition);
        _addition = _counts = null;
        _updates.Clear();
    }

    private static void Apply(ReadOnlySpan<IndexUpdate> updates, Span<byte> elements, ElementType type)
    {
        if (type == ElementType.BFloat16)
            Apply<ushort>(updates, elements);
        else if (type == ElementType.Float32)
            Apply<float>(updates, elements);
        else if (type == ElementType.Float16)
            Apply<Half>(updates, elements);
        else
            Apply<double>(updates, elements);
    }

    /// <summary>A float64 model keeps its precision, although the changes have less.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void Apply<T>(ReadOnlySpan<IndexUpdate> updates, Span<byte> elements)
        where T : unmanaged, INumberBase<T>
    {
        Span<T> values = MemoryMarshal.Cast<byte, T>(elements);
        foreach (ref readonly IndexUpdate update in updates)
        {
            ref T x = ref values[update.Index];
            x = typeof(T) == typeof(double)
                ? T.CreateTruncating(update.Scale) * x + T.CreateTruncating(update.Offset)
                : NarrowTypes.To<T>(update.Scale * NarrowTypes.From(x) + update.Offset);
        }
    }

    private void AddTo(Span<byte> elements)
    {
        if (Type != AdditionType || Block.Tensor.IsNeverNegative)
            AddOneByOne(elements, Block.Tensor.IsNeverNegative);
        else if (Type == ElementType.BFloat16)
            BlockKernels.Add<ushort, ushort>(elements, MemoryMarshal.Cast<byte, ushort>(Addition));
        else
            BlockKernels.Add<float, float>(elements, MemoryMarshal.Cast<byte, float>(Addition));
    }

    [SkipLocalsInit]
    private void AddOneByOne(Span<byte> elements, bool isVariance)
    {
        Span<float> sum = stackalloc float[Block.Count], buffer = stackalloc float[Block.Count];
        ReadOnlySpan<float> x = NarrowTypes.AsFloats(elements, Type, sum), change = NarrowTypes.AsFloats(Addition, AdditionType, buffer);
        for (int i = 0; i < sum.Length; i++)
        {
            float added = isVariance ? Math.Max(change[i], -x[i] / 2) : change[i];
            sum[i] = x[i] + added;
            if (Type == ElementType.Float64)
                MemoryMarshal.Cast<byte, double>(elements)[i] += added;
        }

        if (Type != ElementType.Float64)
            NarrowTypes.FromFloats(sum, Type, elements);
    }

    /// <summary>Returns true if there was no addition yet. Its values are then undefined.</summary>
    private bool TryCreateAddition()
    {
        if (_addition is not null)
            return false;
        bool isFree = spare.TryPop(out _addition) && _addition.Length >= AdditionBytes;
        _addition = isFree ? _addition : new byte[WeightBlock.MaxLength * AdditionType.Size()];
        return true;
    }

    private bool CanBeDense(float scale)
    {
        bool isPossible = Block.Tensor.Role == TensorRole.Parameter && scale <= MaxDenseScale && (!IsCrowded || scale == _scale);
        foreach (IndexUpdate update in Updates)
            isPossible &= update.Scale == scale;
        return isPossible;
    }

    private void MakeDense(float scale)
    {
        if (TryCreateAddition())
            Addition.Clear();
        _counts ??= new byte[Block.Count];
        _scale = scale;
        Apply(Updates, Addition, AdditionType);
        foreach (IndexUpdate update in Updates)
            _counts[update.Index] = byte.CreateSaturating(_counts[update.Index] + 1);
        _updates.Clear();
        _updates.Capacity = 0;
    }

    [SkipLocalsInit]
    private void ScaleDense(Span<byte> elements, byte[] counts)
    {
        Span<float> powers = stackalloc float[byte.MaxValue + 1];
        Span<IndexUpdate> scaled = stackalloc IndexUpdate[counts.Length];
        powers[0] = 1;
        for (int n = 1; n < powers.Length; n++)
            powers[n] = _scale * powers[n - 1];
        for (int i = 0; i < scaled.Length; i++)
            scaled[i] = new(i, powers[counts[i]], 0);
        Apply(scaled, elements, Type);
    }
}
