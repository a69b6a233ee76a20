using System.Collections.Immutable;
using Dpwa.Tensors;
using Dpwa.Tensors.Selection;

namespace Dpwa.Checkpoints;

/// <summary>The element types of the safetensors format, with its names. All are little-endian.</summary>
internal enum StoredType
{
    BOOL,
    U8,
    I8,
    U16,
    I16,
    U32,
    I32,
    U64,
    I64,
    F16,
    BF16,
    F32,
    F64,
}

/// <summary>The description of a tensor in a checkpoint. The elements are stored row-major.</summary>
internal sealed record StoredTensor(string Name, StoredType Type, ImmutableArray<long> Shape)
{
    /// <summary>PyTorch's name of each <see cref="StoredType"/>.</summary>
    private static readonly string[] TorchTypes =
        ["bool", "uint8", "int8", "uint16", "int16", "uint32", "int32", "uint64", "int64", "float16", "bfloat16", "float32", "float64"];

    public int ElementSize => Type switch
    {
        StoredType.BOOL or StoredType.U8 or StoredType.I8 => 1,
        StoredType.U16 or StoredType.I16 or StoredType.F16 or StoredType.BF16 => 2,
        StoredType.U32 or StoredType.I32 or StoredType.F32 => 4,
        _ => 8,
    };

    /// <exception cref="OverflowException">The size exceeds the range of a 64-bit number.</exception>
    public long ByteLength => Shape.Aggregate((long)ElementSize, (product, dimension) => checked(product * dimension));

    /// <exception cref="ArgumentException">The tensor cannot be stored.</exception>
    public static StoredTensor Of(ListedTensor tensor)
    {
        int type = Array.IndexOf(TorchTypes, tensor.Type);
        string? problem = tensor.FrameworkProblem;
        if (type < 0)
            problem ??= $"has elements of type {tensor.Type}";
        if (problem is not null)
            throw new ArgumentException($"Tensor '{tensor.Name}' cannot be saved or loaded: it {problem}.");
        return new StoredTensor(tensor.Name, (StoredType)type, [.. tensor.Shape]);
    }

    /// <exception cref="ArgumentException">Workers do not exchange its type.</exception>
    public TensorInfo ToParameter()
    {
        ElementType type = Type switch
        {
            StoredType.F16 => ElementType.Float16,
            StoredType.BF16 => ElementType.BFloat16,
            StoredType.F32 => ElementType.Float32,
            StoredType.F64 => ElementType.Float64,
            _ => throw new ArgumentException($"Tensor '{Name}' has elements of type {Type}."),
        };
        return new TensorInfo(Name, Shape, type, TensorRole.Parameter);
    }

    public bool Equals(StoredTensor? other) => other is not null && ToString() == other.ToString();

    public override int GetHashCode() => Name.GetHashCode(StringComparison.Ordinal);

    /// <summary>Returns a description, for example <c>conv1.weight F32[64,3,3,3]</c>.</summary>
    public override string ToString() => $"{Name} {Form}";

    /// <summary>The type and shape, for example <c>F32[64,3,3,3]</c>.</summary>
    public string Form => $"{Type}[{string.Join(',', Shape)}]";
}

/// <summary>Writes the elements of a tensor to a file, or replaces them with those of a file.</summary>
internal delegate void CopyElements(Span<byte> elements);

/// <summary>A tensor of the running program that is saved to a checkpoint and loaded from it.</summary>
/// <param name="Stored">The description in the file.</param>
/// <param name="Save">Passes all elements to the function, in order and in any number of pieces.</param>
/// <param name="Load">Passes buffers for all elements to the function to fill, in the same way.</param>
internal sealed record LiveTensor(StoredTensor Stored, Action<CopyElements> Save, Action<CopyElements> Load)
{
    /// <summary>Returns this tensor under another name in the file.</summary>
    public LiveTensor Named(string name) => this with { Stored = Stored with { Name = name } };

    /// <summary>Passes native memory in pieces that a span can hold.</summary>
    public static unsafe void Copy(nint address, long length, CopyElements copy)
    {
        const int piece = 1 << 30;
        for (long at = 0; at < length; at += piece)
        {
            int count = (int)Math.Min(piece, length - at);
            copy(new Span<byte>((byte*)address + at, count));
        }
    }

    /// <summary>Returns the tensors of a parameter set, after its <see cref="IParameterSet.Load"/>.</summary>
    public static IEnumerable<LiveTensor> Of(IParameterSet parameters) => Of(parameters.Layout, (i, copy) => copy(parameters.Segment(i)));

    /// <summary>Returns the tensors of a parameter set for saving. Only one at a time is copied from its device.</summary>
    public static IEnumerable<LiveTensor> Staged(IParameterSet model) => Of(model.Layout, (i, copy) =>
    {
        model.Load([model.Layout.AllTensors[i]]);
        copy(model.Segment(i));
    });

    /// <summary>Returns the tensors of a snapshot, with their shapes in the model.</summary>
    public static IEnumerable<LiveTensor> Of(ParameterBuffer snapshot)
    {
        // An anchor may change between the checksum and the write, so each piece is first copied to this buffer.
        byte[] stable = new byte[snapshot.Layout.PieceSize];
        return snapshot.Layout.Pieces.GroupBy(piece => piece.Tensor.Whole, (tensor, pieces) => new LiveTensor(
            Describe(tensor), Save: write => SavePieces(pieces, write), Load: fill => LoadPieces(pieces, fill)));

        void SavePieces(IEnumerable<Piece> pieces, CopyElements write)
        {
            foreach (Piece piece in pieces)
            {
                piece.In(snapshot).CopyTo(stable);
                write(stable.AsSpan(0, piece.Length));
            }
        }

        void LoadPieces(IEnumerable<Piece> pieces, CopyElements fill)
        {
            foreach (Piece piece in pieces)
                fill(piece.In(snapshot));
        }
    }

    /// <summary>Returns the tensors of a layout. A large tensor that the layout has split into parts becomes one again.</summary>
    private static IEnumerable<LiveTensor> Of(ParameterLayout layout, Action<int, CopyElements> copyTensor) =>
        Enumerable.Range(0, layout.Tensors.Length).GroupBy(i => layout.Tensors[i].Whole, (tensor, parts) =>
        {
            return new LiveTensor(Describe(tensor), Save: CopyParts, Load: CopyParts);

            void CopyParts(CopyElements copy)
            {
                foreach (int part in parts)
                    copyTensor(part, copy);
            }
        });

    private static StoredTensor Describe(TensorInfo tensor) => new(tensor.Name, StoredTypeOf(tensor.Type), tensor.Shape);

    private static StoredType StoredTypeOf(ElementType type) => type switch
    {
        ElementType.Float16 => StoredType.F16,
        ElementType.BFloat16 => StoredType.BF16,
        ElementType.Float64 => StoredType.F64,
        _ => StoredType.F32,
    };
}
