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

    /// <summary>The room in the buffer for the flags, the offer and the other short fields.</summary>
    private const int FixedFieldBytes = 1024;

    /// <summary>Whether the model is a relay's, and no connected worker of its run has a model.</summary>
    public bool IsOrphaned { get; init; }

    /// <summary>Whether the model is a relay's, and no worker has trained since a user stopped a machine of the run.</summary>
    public bool WasStoppedByUser { get; init; }

    public RunHeader Header => Run.Header;

    public static ValueTask<Response<Manifest>> FetchAsync(ITransport transport, PeerRecord peer) => transport.GetAsync(
        peer, new RawMessage(MessageType.ManifestRequest),
        static (call, body) => TryDecode(body) ?? throw call.Violation("sent an invalid manifest"), MaxBytes);

    /// <summary>Reads untrusted bytes. Returns null if they are invalid.</summary>
    public static Manifest? TryDecode(ReadOnlySpan<byte> bytes)
    {
        var reader = new WireReader(bytes);
        bool isOrphaned = reader.Flag();
        bool wasStoppedByUser = reader.Flag();
        try
        {
            var offer = ModelOffer.Read(ref reader);
            ulong sequence = reader.Fixed<ulong>();
            string infinite = reader.Text();
            ParameterLayout layout = ReadLayout(ref reader);
            if (RunDescription.TryRead(reader) is not { } run)
                return null;
            return new Manifest(offer, sequence, infinite, layout, run) { IsOrphaned = isOrphaned, WasStoppedByUser = wasStoppedByUser };
        }
        catch (Exception e) when (e is ArgumentException or OverflowException)
        {
            return null;
        }
    }

    public ValueTask SendAsync(ICall call) => call.AnswerAsync(new RawMessage(MessageType.Manifest), Encode());

    public byte[] Encode()
    {
        byte[] bytes = new byte[FixedFieldBytes + WireWriter.MaxBytes(Infinite) + 2 * Layout.EncodedLength];
        var writer = new WireWriter(bytes);
        writer.Flag(IsOrphaned);
        writer.Flag(WasStoppedByUser);
        Offer.Write(ref writer);
        writer.Fixed(Sequence);
        writer.Text(Infinite);

        // The piece size is sent in units of the alignment, minus one, so that no value on the wire means a size of zero.
        writer.Number(Layout.PieceSize / ParameterLayout.Alignment - 1);
        TensorInfo[] tensors = [.. Layout.Tensors.Select(tensor => tensor.Whole).Distinct()];
        writer.Number(tensors.Length);
        foreach (TensorInfo tensor in tensors)
        {
            writer.Text(tensor.Name);
            writer.Number(tensor.Shape.Length);
            foreach (long dimension in tensor.Shape)
                writer.Number(dimension);
            writer.Fixed(tensor.Type);
            writer.Fixed(tensor.Role);
        }

        return [.. bytes.AsSpan(0, writer.Length), .. Run.Encode()];
    }

    private static ParameterLayout ReadLayout(ref WireReader reader)
    {
        // Each GiB becomes a tensor of the layout, so a short manifest must not describe a huge model.
        long maxElements = Math.Min(MaxElements, BaseElements + reader.Rest.Length * ElementsPerByte);
        int pieceSize = ParameterLayout.Alignment * (1 + (int)reader.Number(ushort.MaxValue));

        List<TensorInfo> tensors = [];
        long elements = 0;
        for (long left = reader.Number(MaxBytes); left > 0 && !reader.HasFailed; left--)
        {
            string name = reader.RawText();
            long[] shape = new long[reader.Number(MaxDimensions)];
            foreach (ref long dimension in shape.AsSpan())
                dimension = reader.Number(maxElements);
            var tensor = new TensorInfo(name, [.. shape], reader.Fixed<ElementType>(), reader.Fixed<TensorRole>());
            elements = checked(elements + tensor.Elements);
            if (reader.Require(Enum.IsDefined(tensor.Type) && Enum.IsDefined(tensor.Role) && elements <= maxElements))
                tensors.AddRange(ParameterLayout.Split(tensor));
        }

        return new ParameterLayout(tensors) { PieceSize = pieceSize };
    }
}
