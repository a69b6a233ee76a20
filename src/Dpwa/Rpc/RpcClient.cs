using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Protocol;

namespace Dpwa.Rpc;

/// <summary>The response of a peer to a request, or the failure.</summary>
/// <param name="Failure">The failure, or <c>default</c> on success.</param>
/// <param name="Header">The header of the response.</param>
/// <param name="Body">The body, leased and checked; null if there is none.</param>
internal readonly record struct Response(Failure Failure, MessageHeader Header = default, IncomingPayload? Body = null)
{
    public bool IsSuccess => Failure.Text is null;

    /// <summary>The underlying exception, if any.</summary>
    public Exception? Cause { get; init; }
}

/// <summary>The memory for a model that is fetched.</summary>
/// <param name="Rent">Returns memory for the whole model; null if there is none.</param>
/// <param name="Ledger">Receives the model's ledger.</param>
internal sealed record ModelSink(Func<IncomingPayload?> Rent, Ledger Ledger);

/// <summary>Sends the requests whose response has a body, such as a model, a layout or a seal.</summary>
internal sealed class RpcClient(RpcEndpoint endpoint)
{
    private const long MaxText = 4 * 1024;

    /// <summary>Asks a peer for its state, which is in the header of the response.</summary>
    public async ValueTask<Response> PingAsync(PeerRecord peer, uint flags = 0)
    {
        Response pong = await AskAsync(peer, endpoint.Message(MessageType.Ping, peer.Id) with { Flags = flags }).ConfigureAwait(false);
        pong.Body?.Dispose();
        return pong with { Body = null };
    }

    /// <summary>Sends a request. The caller disposes the body.</summary>
    /// <param name="peer">The peer.</param>
    /// <param name="request">The request.</param>
    /// <param name="sink">For a fetch, the memory for the model.</param>
    /// <param name="into">For later fragments of a model, the body of the first one. The caller still owns it after a failure.</param>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Response> AskAsync(PeerRecord peer, MessageHeader request, ModelSink? sink = null, IncomingPayload? into = null)
    {
        using ResponseLease response = await endpoint.Connections.AskAsync(peer, request).ConfigureAwait(false);
        if (response.Failure.Text is not null)
            return new(response.Failure) { Cause = response.Cause };
        Link link = response.Link!;
        MessageHeader header = link.Theirs;
        if (header.Type == MessageType.Calls)
            return new(default, header);
        if (Check(request, header, link) is { Text: not null } fault)
        {
            link.Abort();
            return new(fault);
        }

        bool isModel = header.Type == MessageType.Snapshot;
        if (isModel)
            sink!.Ledger.CopyFrom(link.TheirLedger);
        IncomingPayload? body = isModel
            ? (into ?? sink!.Rent())?.Expect(RangeOf(request)!.Value)
            : IncomingPayload.Small((long)header.BodyLength);
        if (body is null)
        {
            link.Abort();
            return new(link.NoMemory);
        }

        Failure failure;
        try
        {
            if (isModel)
                failure = await link.Transfer.CopyAsync(outgoing: null, body, body.Range).ConfigureAwait(false);
            else
                failure = await link.Transfer.MoveAsync(outgoing: null, body).ConfigureAwait(false);
        }
        catch (TransportException e)
        {
            failure = e.Failure;
        }

        if (failure.Text is null)
            return new(default, header, body);
        if (into is null)
            body.Dispose();
        return new(failure);
    }

    private ModelRange? RangeOf(in MessageHeader request) => request.Fragment.In(endpoint.Layout!);

    /// <summary>Returns a failure if the body of a response must not be received.</summary>
    private Failure Check(in MessageHeader request, in MessageHeader response, Link link)
    {
        if (response.Type == MessageType.Snapshot && response.Fingerprint != endpoint.Layout!.Fingerprint)
            return new(FailureKind.OtherModel, $"{link.PeerName} sent the parameters of another model");
        if (response.Type == MessageType.Snapshot
            && ((request.Sequence != 0 && request.Sequence != response.Sequence) || RangeOf(request) is null))
            return new(FailureKind.Protocol, $"{link.PeerName} sent different parameters than were requested");
        long maxLength = response.Type switch
        {
            MessageType.Snapshot => RangeOf(request)!.Value.Length,
            MessageType.Layout => 4L * endpoint.Layout!.EncodedLength + 64 * 1024,
            MessageType.Status => WorkerStatus.MaxBytes(endpoint.Options.Discovery?.Gossip ?? endpoint.Options.Workers.Count),
            MessageType.Seal => MaxText + 300L * Math.Max(endpoint.Peers.WorkerCount, Configuration.WorkerNames.MaxWorkers),
            _ => MaxText,
        };
        bool fits = response.Type == MessageType.Snapshot
            ? response.BodyLength == (ulong)maxLength
            : response.BodyLength > 0 && response.BodyLength <= (ulong)maxLength;
        return fits
            ? default
            : new(FailureKind.Protocol, $"{link.PeerName} announced a body of {response.BodyLength:N0} bytes; expected {maxLength:N0}");
    }
}
