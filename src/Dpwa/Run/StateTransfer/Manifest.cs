using Dpwa.Cluster.Membership;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.StateTransfer;

/// <summary>Describes a model and its run to a joining worker, a relay that keeps the run, or <c>dpwa pull</c>.</summary>
/// <param name="Offer">Its progress. In a relay, that of the last whole copy, which alone refreshes moving averages.</param>
/// <param name="Sequence">The number of the snapshot to fetch; 0 for the newest.</param>
/// <param name="Infinite">The name of a tensor with infinities, which snapshots hide; empty if there is none.</param>
/// <param name="Layout">Its tensors.</param>
/// <param name="Run">Its run.</param>
internal sealed record Manifest(ModelOffer Offer, ulong Sequence, string Infinite, ParameterLayout Layout, RunDescription Run)
{
    private const int MaxBytes = 16 << 20;
    private const int MaxDimensions = 64;

    /// <summary>Whether the model is a relay's, and no connected worker of its run has a model.</summary>
    public bool IsOrphaned { get; init; }

    /// <summary>Whether the model is a relay's, and no worker has trained since a user stopped a machine of the run.</summary>
    public bool WasStoppedByUser { get; init; }

    public RunStamp Stamp => Run.Stamp;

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
            var manifest = new Manifest(
                ModelOffer.Read(ref reader), reader.Fixed<ulong>(), reader.Text(), ReadLayout(ref reader), RunDescription.TryRead(reader)!);
            return manifest.Run is null ? null : manifest with { IsOrphaned = isOrphaned, WasStoppedByUser = wasStoppedByUser };
        }
        catch (Exception e) when (e is ArgumentException or OverflowException)
        {
            return null;
        }
    }

    public ValueTask SendAsync(ICall call) => call.AnswerAsync(new RawMessage(MessageType.Manifest), Encode());

    public byte[] Encode()
    {
        byte[] bytes = new byte[1024 + WireWriter.MaxBytes(Infinite) + 2 * Layout.EncodedLength];
        var writer = new WireWriter(bytes);
        writer.Flag(IsOrphaned);
        writer.Flag(WasStoppedByUser);
        Offer.Write(ref writer);
        writer.Fixed(Sequence);
        writer.Text(Infinite);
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
        long maxElements = Math.Min(1L << 40, (1L << 33) + ((long)reader.Rest.Length << 25));
        int pieceSize = ParameterLayout.Alignment * (1 + (int)reader.Number(ushort.MaxValue));
        List<TensorInfo> tensors = [];
        for (long left = reader.Number(MaxBytes), elements = 0; left > 0 && !reader.HasFailed; left--)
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

        return new(tensors) { PieceSize = pieceSize };
    }
}
