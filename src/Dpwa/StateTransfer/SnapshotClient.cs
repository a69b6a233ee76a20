using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>The result of a fetch.</summary>
/// <param name="Failure">The failure, or <c>default</c> on success.</param>
/// <param name="Info">The description of the model.</param>
/// <param name="Body">The parameters, leased and checked; null after a failure.</param>
internal readonly record struct Fetched(Failure Failure, ModelInfo Info = default, IncomingPayload? Body = null);

/// <summary>Fetches a peer's snapshot, or a fragment of it, into a spare snapshot of this worker. It makes one call at a time.</summary>
/// <remarks>
/// This is the counterpart of <see cref="SnapshotServer"/>. A response begins with the description and the ledger of
/// the model. The client checks them before it accepts the body, and returns transport errors as failures. It never
/// retries; for large models, <see cref="Download"/> adds that.
/// </remarks>
internal sealed class SnapshotClient(ITransport transport, Replica replica)
{
    private readonly Ledger _unvalidatedLedger = new();

    /// <summary>The ledger of the last model that has begun to arrive.</summary>
    public Ledger Ledger { get; } = new();

    /// <summary>Sends a request. The caller disposes the body.</summary>
    /// <param name="peer">The peer.</param>
    /// <param name="request">The request.</param>
    /// <param name="into">The memory to fill; null for a spare snapshot. The caller still owns it after a failure.</param>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Fetched> FetchAsync(PeerRecord peer, FetchRequest request, IncomingPayload? into = null)
    {
        using ResponseLease response = await transport.AskAsync(peer, request).ConfigureAwait(false);
        if (response.Failure.Exists)
            return new Fetched(response.Failure);

        ICall call = response.Call!;
        ByteRange range = request.RangeIn(replica.Layout)!.Value;
        IncomingPayload? body = null;
        Failure failure;
        try
        {
            ModelInfo info = ReadAndValidate(call, request, range.Length);
            IncomingPayload memory = into ?? replica.TryRent() ?? throw call.Abort(NoMemory(call.PeerName));
            body = memory.Expect(range);
            failure = await call.Transfer.CopyAsync(outgoing: null, body, range, info.Sequence).ConfigureAwait(false);
            if (!failure.Exists)
                return new Fetched(Failure: default, info, body);
        }
        catch (TransportException e)
        {
            failure = e.Failure;
        }

        if (into is null)
            body?.Dispose();
        return new Fetched(failure);
    }

    /// <summary>Fetches the hashes of the pieces in a fragment, and appends them to a list.</summary>
    public ValueTask<Response<ModelInfo>> FetchHashesAsync(PeerRecord peer, FetchRequest request, List<PieceHash> hashes)
    {
        long bytes = PieceHash.Size * replica.Layout.PiecesOf(request.Fragment).Length;
        return transport.GetAsync(peer, request with { WantsHashes = true }, Read, bytes);

        ModelInfo Read(ICall call, byte[] body)
        {
            ModelInfo info = ReadAndValidate(call, request, bytes);
            hashes.AddRange(MemoryMarshal.Cast<byte, PieceHash>(body.AsSpan()));
            return info;
        }
    }

    /// <summary>Returns the failure of a transfer for which this worker has no spare snapshot.</summary>
    public static Failure NoMemory(string peer) =>
        new(FailureKind.Busy, $"slow clients are using all the buffers needed for the model of {peer}");

    /// <summary>Reads a response, and returns the description of its model if the body may be received.</summary>
    /// <exception cref="TransportException">It may not, and the connection has been aborted.</exception>
    private ModelInfo ReadAndValidate(ICall call, in FetchRequest request, long bytes)
    {
        ModelInfo info = SnapshotMessage.Read(call, _unvalidatedLedger).Model;
        SenderHeader.RequireModel(call, replica.Layout);
        if (request.Sequence != 0 && request.Sequence != info.Sequence)
            throw call.Violation("sent different parameters than were requested");

        ulong length = call.Message.Envelope.BodyLength;
        if (length != (ulong)bytes)
            throw call.Violation($"announced a body of {length:N0} bytes; expected {bytes:N0}");

        Ledger.CopyFrom(_unvalidatedLedger);
        return info;
    }
}
