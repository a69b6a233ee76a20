using System.Buffers.Binary;
using System.Collections.Immutable;
using System.IO.Hashing;
using System.Text;
using System.Text.Unicode;
using Dpwa.Model;

namespace Dpwa;

/// <summary>
/// Describes the tensors of a model: their order, names, shapes and types. Two workers exchange parameters only if their
/// layouts have the same <see cref="Fingerprint"/>.
/// </summary>
/// <remarks>
/// A <i>payload</i> is the sequence of all tensors' bytes. Each tensor starts at its <see cref="Offset"/>, a multiple of
/// <see cref="Alignment"/>, and the padding between tensors is zero.
/// </remarks>
public sealed class ParameterLayout : IEquatable<ParameterLayout>
{
    /// <summary>
    /// The alignment of tensors in a payload, in bytes. It allows aligned vector instructions, and ensures that no element
    /// spans two blocks.
    /// </summary>
    public const int Alignment = 64;

    /// <summary>The maximum size of a tensor in bytes (1 GiB). Use <see cref="Split"/> to divide a larger tensor.</summary>
    public const long MaxTensorBytes = 1L << 30;

    private readonly long[] _offsets;
    private int[]? _firstPieces;

    /// <summary>Creates a layout of these tensors, in this order.</summary>
    /// <exception cref="ArgumentException">There is no tensor, two have the same name, a dimension is below 1, or a
    /// tensor is longer than <see cref="MaxTensorBytes"/>.</exception>
    public ParameterLayout(IEnumerable<TensorInfo> tensors)
    {
        Tensors = [.. tensors];
        if (Tensors.IsEmpty)
            throw new ArgumentException("A layout needs at least one tensor.", nameof(tensors));
        var names = new HashSet<string>(StringComparer.Ordinal);
        _offsets = new long[Tensors.Length];
        long offset = 0;
        for (int i = 0; i < Tensors.Length; i++)
        {
            TensorInfo tensor = Tensors[i];
            if (!names.Add(tensor.Name))
                throw new ArgumentException($"Two tensors are named '{tensor.Name}'.", nameof(tensors));
            if (tensor.Shape.Any(d => d < 1))
                throw new ArgumentException($"Tensor {tensor} has an empty dimension.", nameof(tensors));
            if (tensor.ByteLength > MaxTensorBytes)
                throw new ArgumentException(
                    $"Tensor {tensor} has more than {MaxTensorBytes} bytes; split it with ParameterLayout.Split.", nameof(tensors));
            _offsets[i] = offset;
            offset = checked(offset + Aligned(tensor.ByteLength));
        }

        PayloadLength = offset;
        Elements = Tensors.Sum(t => t.Elements);
        byte[] encoded = Encode();
        EncodedLength = encoded.Length;
        Fingerprint = XxHash3.HashToUInt64(encoded);
    }

    /// <summary>The tensors, in order.</summary>
    public ImmutableArray<TensorInfo> Tensors { get; }

    /// <summary>The length of a payload with this layout in bytes, including padding.</summary>
    public long PayloadLength { get; }

    /// <summary>The number of elements of all tensors.</summary>
    public long Elements { get; }

    /// <summary>A 64-bit hash (XXH3) of the names, shapes, types and roles of all tensors.</summary>
    public ulong Fingerprint { get; }

    /// <summary>The pieces in which a model of this layout is processed. Only for a worker's own layout: a peer's may be huge.</summary>
    internal ImmutableArray<Piece> Pieces => field.IsDefault ? field = Piece.Of(this) : field;

    /// <summary>The blocks of a payload.</summary>
    internal BlockGrid Grid => field ??= new(this, BlockSize);

    /// <summary>The size of a block in tests, whose models are tiny; otherwise, null.</summary>
    internal int? BlockSize { get; init; }

    /// <summary>The range of all blocks.</summary>
    internal ModelRange Whole => Range(0, Grid.Count);

    /// <summary>The length of <see cref="Encode"/> in bytes.</summary>
    internal int EncodedLength { get; }

    /// <summary>
    /// Returns the layout of a flat float32 vector with <paramref name="length"/> elements. A vector larger than
    /// <see cref="MaxTensorBytes"/> becomes several tensors.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException"><paramref name="length"/> is below 1.</exception>
    public static ParameterLayout Flat(long length)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(length, 1);
        return new(Split(new TensorInfo("parameters", [length], ElementType.Float32, TensorRole.Parameter)));
    }

    /// <summary>
    /// Splits a tensor that is larger than <see cref="MaxTensorBytes"/> into flat tensors named <c>name[0]</c>,
    /// <c>name[1]</c> and so on. A smaller tensor is returned unchanged.
    /// </summary>
    public static IEnumerable<TensorInfo> Split(TensorInfo tensor)
    {
        long pieceElements = MaxTensorBytes / tensor.Type.Size();
        if (tensor.Elements <= pieceElements)
        {
            yield return tensor;
            yield break;
        }

        for (long start = 0, piece = 0; start < tensor.Elements; start += pieceElements, piece++)
            yield return tensor with { Name = $"{tensor.Name}[{piece}]", Shape = [Math.Min(pieceElements, tensor.Elements - start)] };
    }

    /// <summary>Returns the range of some blocks.</summary>
    internal ModelRange Range(int firstBlock, int endBlock) =>
        new(firstBlock, endBlock, Grid.OffsetOf(firstBlock), Grid.OffsetOf(endBlock));

    /// <summary>Returns the pieces of some blocks.</summary>
    internal ReadOnlySpan<Piece> PiecesOf(int firstBlock, int endBlock) =>
        Pieces.AsSpan()[FirstPieceOf(firstBlock)..FirstPieceOf(endBlock)];

    /// <summary>Returns the index of a block's first piece; for the block after the last, the number of pieces.</summary>
    internal int FirstPieceOf(int block) =>
        (_firstPieces ??= [.. Pieces.Index().DistinctBy(piece => piece.Item.Block).Select(piece => piece.Index), Pieces.Length])[block];

    /// <summary>Returns the offset of a tensor in a payload, in bytes.</summary>
    public long Offset(int index) => _offsets[index];

    /// <summary>
    /// Returns the canonical encoding of the layout: u32 count, then for each tensor u8 element type, u8 kind, u16
    /// rank, rank × i64 dimensions, u16 length of the name, and the name in UTF-8. All numbers are little-endian.
    /// </summary>
    internal byte[] Encode()
    {
        using var stream = new MemoryStream();
        using var writer = new BinaryWriter(stream, Encoding.UTF8);
        writer.Write((uint)Tensors.Length);
        foreach (TensorInfo tensor in Tensors)
        {
            writer.Write((byte)tensor.Type);
            writer.Write((byte)tensor.Role);
            writer.Write(checked((ushort)tensor.Shape.Length));
            foreach (long dimension in tensor.Shape)
                writer.Write(dimension);
            byte[] name = Encoding.UTF8.GetBytes(tensor.Name);
            writer.Write(checked((ushort)name.Length));
            writer.Write(name);
        }

        writer.Flush();
        return stream.ToArray();
    }

    /// <summary>
    /// Reads the result of <see cref="Encode"/> from untrusted bytes. Returns true if they are valid.
    /// </summary>
    internal static bool TryDecode(ReadOnlySpan<byte> bytes, out ParameterLayout? layout)
    {
        layout = null;
        if (bytes.Length < 4)
            return false;
        uint count = BinaryPrimitives.ReadUInt32LittleEndian(bytes);
        bytes = bytes[4..];
        const int smallest = 6;
        if (count == 0 || count > bytes.Length / smallest)
            return false;
        var tensors = new List<TensorInfo>((int)count);
        for (uint i = 0; i < count; i++)
        {
            if (bytes.Length < 4)
                return false;
            var type = (ElementType)bytes[0];
            var kind = (TensorRole)bytes[1];
            int rank = BinaryPrimitives.ReadUInt16LittleEndian(bytes[2..]);
            bytes = bytes[4..];
            if (!Enum.IsDefined(type) || !Enum.IsDefined(kind) || bytes.Length < rank * 8 + 2)
                return false;
            long[] shape = new long[rank];
            for (int d = 0; d < rank; d++)
                shape[d] = BinaryPrimitives.ReadInt64LittleEndian(bytes[(d * 8)..]);
            int nameLength = BinaryPrimitives.ReadUInt16LittleEndian(bytes[(rank * 8)..]);
            bytes = bytes[(rank * 8 + 2)..];
            if (bytes.Length < nameLength)
                return false;
            if (!Utf8.IsValid(bytes[..nameLength]))
                return false;
            tensors.Add(new TensorInfo(Encoding.UTF8.GetString(bytes[..nameLength]), [.. shape], type, kind));
            bytes = bytes[nameLength..];
        }

        try
        {
            layout = bytes.IsEmpty ? new ParameterLayout(tensors) : null;
        }
        catch (Exception e) when (e is ArgumentException or OverflowException)
        {
            return false;
        }

        return layout is not null;
    }

    /// <summary>Returns a description of the first difference to another layout, or null if they are equal.</summary>
    public string? FirstDifference(ParameterLayout theirs)
    {
        ArgumentNullException.ThrowIfNull(theirs);
        for (int i = 0; i < Math.Min(Tensors.Length, theirs.Tensors.Length); i++)
        {
            if (!Tensors[i].Equals(theirs.Tensors[i]))
                return $"tensor {i} is {Tensors[i]} here and {theirs.Tensors[i]} there";
        }

        if (Tensors.Length == theirs.Tensors.Length)
            return null;
        (TensorInfo extra, string where) = Tensors.Length > theirs.Tensors.Length
            ? (Tensors[theirs.Tensors.Length], "here")
            : (theirs.Tensors[Tensors.Length], "there");
        return $"{extra} exists only {where}";
    }

    /// <inheritdoc/>
    public bool Equals(ParameterLayout? other) =>
        other is not null && Fingerprint == other.Fingerprint && Tensors.SequenceEqual(other.Tensors);

    /// <inheritdoc/>
    public override bool Equals(object? obj) => Equals(obj as ParameterLayout);

    /// <inheritdoc/>
    public override int GetHashCode() => Fingerprint.GetHashCode();

    /// <summary>Rounds a length up to a multiple of <see cref="Alignment"/>.</summary>
    internal static long Aligned(long length) => checked(length + (Alignment - 1)) & -Alignment;
}
