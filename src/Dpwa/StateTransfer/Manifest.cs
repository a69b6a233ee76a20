using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>Describes a model and its run to a joining worker, a relay that keeps the run, or <c>dpwa pull</c>.</summary>
/// <remarks>
/// A receiver fetches the manifest before the weights, to decide whether it wants them. The manifest includes the
/// layout, so a relay can store a model without having the program that defines it. All sizes in it are untrusted, and
/// are limited when they are read.
/// </remarks>
/// <param name="Offer">Its progress. In a relay, that of the last whole copy, which alone refreshes moving averages.</param>
/// <param name="Sequence">The number of the snapshot to fetch; 0 for the newest.</param>
/// <param name="Infinite">The name of a tensor with infinities, which snapshots hide; empty if there is none.</param>
/// <param name="Layout">Its tensors.</param>
/// <param name="Run">Its run.</param>
internal sealed record Manifest(ModelOffer Offer, ulong Sequence, string Infinite, ParameterLayout Layout, RunDescription Run)
{
    /// <summary>Explains <see cref="IsWeightsOnly"/> to a user, as the end of a sentence.</summary>
    public const string WhyWeightsOnly =
        "the relay has the run's weights, but cannot read its progress, which another version of Dpwa has stored. Get the weights with "
        + "'dpwa pull', and start a new run from them with '--run NAME'";

    /// <summary>The maximum size of an encoded manifest.</summary>
    private const int MaxBytes = 16 << 20;

    /// <summary>The maximum number of dimensions of a tensor.</summary>
    private const int MaxDimensions = 64;

    /// <summary>The maximum number of elements of any model.</summary>
    private const long MaxElements = 1L << 40;

    /// <summary>The number of elements that even the shortest manifest may describe.</summary>
    private const long BaseElements = 1L << 33;

    /// <summary>The further elements that each byte of a manifest allows.</summary>
    private const long ElementsPerByte = 1L << 25;

    private const int MaxPieceSize = 4 << 20;

    /// <summary>Each piece takes memory. Those below this size are only for simulations, so their number is limited.</summary>
    private const int MinUsualPieceSize = 64 << 10;

    private const int MaxSmallPieces = 1 << 18;

    /// <summary>The maximum length of a tensor's name, which the layout repeats for each GiB of the tensor.</summary>
    private const int MaxNameLength = 1024;

    /// <summary>Whether the model is a relay's, and no connected worker of its run has a model.</summary>
    public bool IsOrphaned { get; init; }

    /// <summary>Whether the model is a relay's that could read only the tensors of its file, so that its run cannot continue.</summary>
    public bool IsWeightsOnly { get; init; }

    public SenderHeader Header => Run.Header;

    public static ValueTask<Response<Manifest>> FetchAsync(ITransport transport, PeerRecord peer) => transport.GetAsync(
        peer, new RawMessage(MessageType.ManifestRequest),
        static (call, body) => TryDecode(body) ?? throw call.Violation("sent an invalid manifest"), MaxBytes);

    /// <summary>Reads untrusted bytes. Returns null if they are invalid.</summary>
    public static Manifest? TryDecode(ReadOnlySpan<byte> bytes) => Protobuf.TryDecode(bytes, Schema.Manifest.Parser, From);

    public static Manifest From(Schema.Manifest? fields)
    {
        Untrusted.Require(fields is not null);
        var run = RunDescription.From(fields.Run);
        return new Manifest(ModelOffer.From(fields.Offer), fields.Sequence, Untrusted.Text(fields.Infinite), LayoutOf(fields), run)
        {
            IsOrphaned = fields.IsOrphaned,
            IsWeightsOnly = fields.IsWeightsOnly,
        };
    }

    /// <summary>Returns true if a header comes from the same training of the program as this model, with the same settings.</summary>
    public bool IsOfSameTraining(in SenderHeader header) => header.Run.Number == Offer.Run && header.ConflictWith(Header) is null;

    public ValueTask SendAsync(ICall call) => call.AnswerAsync(new RawMessage(MessageType.Manifest), Encode());

    public byte[] Encode() => Protobuf.Encode(ToSchema());

    public Schema.Manifest ToSchema() => new()
    {
        Offer = Offer.ToSchema(),
        Sequence = Sequence,
        Infinite = Infinite,
        Tensors = { Layout.Tensors.Select(tensor => tensor.Whole).Distinct().Select(ToSchema) },
        PieceSize = Layout.PieceSize,
        Run = Run.ToSchema(),
        IsOrphaned = IsOrphaned,
        IsWeightsOnly = IsWeightsOnly,
    };

    private static Schema.Tensor ToSchema(TensorInfo tensor) => new()
    {
        Name = tensor.Name,
        Shape = { tensor.Shape },
        Type = (Schema.ElementType)tensor.Type,
        Role = (Schema.TensorRole)tensor.Role,
    };

    private static ParameterLayout LayoutOf(Schema.Manifest fields)
    {
        Untrusted.Require(fields.PieceSize is > 0 and <= MaxPieceSize && fields.PieceSize % ParameterLayout.Alignment == 0);

        // Each GiB becomes a tensor of the layout, so a short manifest must not describe a huge model.
        long maxElements = Math.Min(MaxElements, BaseElements + fields.CalculateSize() * ElementsPerByte);
        try
        {
            TensorInfo[] tensors = [.. fields.Tensors.Select(TensorOf)];
            Untrusted.Require(tensors.Sum(tensor => tensor.Elements) <= maxElements);
            var layout = new ParameterLayout(tensors.SelectMany(ParameterLayout.Split)) { PieceSize = fields.PieceSize };
            Untrusted.Require(layout.PieceSize >= MinUsualPieceSize || layout.PayloadLength / layout.PieceSize <= MaxSmallPieces);
            return layout;
        }
        catch (Exception e) when (e is ArgumentException or OverflowException)
        {
            throw new InvalidDataException("The tensors are not those of a model.", e);
        }
    }

    private static TensorInfo TensorOf(Schema.Tensor fields)
    {
        // A safetensors file needs these two names for itself, so a relay could never save such a model.
        Untrusted.Require(fields.Name is { Length: <= MaxNameLength } and not ("__metadata__" or "dpwa.sha256"));

        // Other programs print the names in a pulled file. White space stays, because a name may come from a line of a file.
        Untrusted.Require(!fields.Name.Any(character => char.IsControl(character) && !char.IsWhiteSpace(character)));
        Untrusted.Require(fields.Shape.Count <= MaxDimensions && fields.Shape.All(dimension => dimension > 0));
        Untrusted.Require(fields is { Type: not Schema.ElementType.Unspecified, Role: not Schema.TensorRole.Unspecified });
        var type = (ElementType)Untrusted.Known(fields.Type);
        return new TensorInfo(fields.Name, [.. fields.Shape], type, (TensorRole)Untrusted.Known(fields.Role));
    }
}
