using System.Collections.Immutable;
using System.IO.Hashing;
using System.Text;
using Dpwa.Tensors;
using Dpwa.Transport.Wire;

namespace Dpwa;

/// <summary>
/// Describes the tensors of a model: their order, names, shapes and types. Two workers exchange parameters only if their
/// layouts are the same.
/// </summary>
/// <remarks>
/// A <i>payload</i> is the sequence of all tensors' bytes. Each tensor starts at its <see cref="Offset"/>, a multiple of
/// 64 bytes, and the padding between tensors is zero.
/// </remarks>
public sealed class ParameterLayout
{
    /// <summary>The alignment of tensors in a payload, in bytes. It allows aligned vector instructions.</summary>
    internal const int Alignment = 64;

    /// <summary>The maximum size of a tensor in bytes (1 GiB). Use <see cref="Split"/> to divide a larger tensor.</summary>
    public const long MaxTensorBytes = 1L << 30;

    private readonly long[] _offsets;
    private long[]? _starts;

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
    internal long PayloadLength { get; }

    /// <summary>The number of elements of all tensors.</summary>
    public long Elements { get; }

    /// <summary>A 64-bit hash (XXH3) of the names, shapes, types and roles of all tensors.</summary>
    internal ulong Fingerprint { get; }

    /// <summary>The pieces in which a model of this layout is processed.</summary>
    internal ImmutableArray<Piece> Pieces => field.IsDefault ? field = Piece.Of(this) : field;

    /// <summary>The pieces, cut into the blocks of one-way methods and of the final merge.</summary>
    internal Piece[] Blocks => field ??= [.. Pieces.SelectMany(piece => piece.Cut(WeightBlock.MaxLength))];

    /// <summary>The largest piece, in bytes: a multiple of 64. The default fits into the second-level cache.</summary>
    internal int PieceSize { get; init; } = 256 * 1024;

    internal ByteRange Whole => new(0, PayloadLength);

    /// <summary>One range for each whole tensor.</summary>
    internal TensorRange[] AllTensors => field ??= [.. Tensors.Select((tensor, i) => new TensorRange(i, 0, (int)tensor.ByteLength))];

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
        {
            long length = Math.Min(pieceElements, tensor.Elements - start);
            yield return tensor with { Name = $"{tensor.Name}[{piece}]", Shape = [length], Whole = tensor };
        }
    }

    /// <summary>Returns the pieces that overlap a range.</summary>
    internal ReadOnlySpan<Piece> PiecesOf(ByteRange range) =>
        range.Length == 0 ? [] : Pieces.AsSpan()[PieceAt(range.Start)..(PieceAt(range.End - 1) + 1)];

    /// <summary>Returns the index of the last piece that starts at or before an offset.</summary>
    private int PieceAt(long offset)
    {
        _starts ??= [.. Pieces.Select(piece => piece.Offset)];
        int found = Array.BinarySearch(_starts, offset);
        return found >= 0 ? found : ~found - 1;
    }

    /// <summary>Returns the offset of a tensor in a payload, in bytes.</summary>
    internal long Offset(int index) => _offsets[index];

    internal long ElementsOf(TensorRole role) => Tensors.Where(tensor => tensor.Role == role).Sum(tensor => tensor.Elements);

    /// <summary>Returns the layout as UTF-8, with a line for each tensor; see <see cref="TensorInfo.ToString"/>.</summary>
    /// <remarks>The text must never change, because checkpoints and kept runs store its hash.</remarks>
    internal byte[] Encode() => Encoding.UTF8.GetBytes(string.Join('\n', Tensors.Select(tensor => tensor.ToString().Replace('\n', ' '))));

    /// <summary>Describes the first difference to the result of another layout's <see cref="Encode"/>; null if there is none.</summary>
    internal string? FirstDifference(ReadOnlySpan<byte> encoded)
    {
        string[] own = Encoding.UTF8.GetString(Encode()).Split('\n');
        string[] theirs = Encoding.UTF8.GetString(encoded).Split('\n');
        int i = own.AsSpan().CommonPrefixLength(theirs);
        return (i < own.Length, i < theirs.Length) switch
        {
            (true, true) => $"tensor {i} is {own[i]} here and {theirs[i]} there",
            (true, false) => $"{own[i]} exists only here",
            (false, true) => $"{theirs[i]} exists only there",
            _ => null,
        };
    }

    /// <summary>Rounds a length up to a multiple of <see cref="Alignment"/>.</summary>
    internal static long Aligned(long length) => checked(length + (Alignment - 1)) & -Alignment;
}
