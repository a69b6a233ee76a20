using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Protocol;

namespace Dpwa.Rpc;

/// <summary>The response of a peer to a request, or the failure.</summary>
/// <param name="Failure">The failure; without a text on success.</param>
/// <param name="Header">The header of the response.</param>
/// <param name="Body">The body, leased and checked; null if there is none.</param>
internal readonly record struct Response(Failure Failure, MessageHeader Header = default, IncomingPayload? Body = null)
{
    public bool IsSuccess => Failure.Text is null;

    /// <summary>The underlying exception, if any.</summary>
    public Exception? Cause { get; init; }
}

/// <summary>Sends the requests whose response has a body: a model, a layout, or the state of the final merge.</summary>
internal sealed class RpcClient(RpcEndpoint worker)
{
    private const long MaxText = 4 * 1024;

    private readonly ReceiveBuffers _buffers = new();

    /// <summary>Sends a request. The caller disposes the body.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Response> AskAsync(PeerRecord peer, MessageHeader request)
    {
        using ResponseLease response = await worker.Connections.AskAsync(peer, request).ConfigureAwait(false);
        if (response.Failure.Text is not null)
            return new(response.Failure) { Cause = response.Cause };
        Link link = response.Link!;
        MessageHeader header = link.Theirs;
        if (Check(request, header, link) is { Text: not null } fault)
        {
            link.Abort();
            return new(fault);
        }

        bool isModel = header.Type == MessageType.Snapshot;
        IncomingPayload body = isModel
            ? _buffers.Rent(worker.Layout!, worker.Layout!.Range(request.WithOptimizerState))
            : ReceiveBuffers.Small((long)header.BodyLength);
        Failure failure;
        try
        {
            failure = isModel
                ? await link.Transfer.CopyAsync(outgoing: null, body, body.Range).ConfigureAwait(false)
                : await link.Transfer.MoveAsync(outgoing: null, body).ConfigureAwait(false);
        }
        catch (TransportException e)
        {
            failure = e.Failure;
        }

        if (failure.Text is null)
            return new(default, header, body);
        body.Dispose();
        return new(failure);
    }

    /// <summary>Returns a failure if the body of a response must not be received.</summary>
    private Failure Check(in MessageHeader request, in MessageHeader response, Link link)
    {
        if (response.Type == MessageType.Snapshot && response.Fingerprint != worker.Layout!.Fingerprint)
            return new(FailureKind.OtherModel, $"{link.PeerName} sent the parameters of another model");
        if (response.Type == MessageType.Snapshot && request.Wanted != 0 && request.Wanted != response.Sequence)
            return new(FailureKind.Protocol, $"{link.PeerName} sent other parameters than requested");
        long maxLength = response.Type switch
        {
            MessageType.Snapshot => worker.Layout!.Range(request.WithOptimizerState).Length,
            MessageType.Layout => 4L * worker.Layout!.EncodedLength + 64 * 1024,
            MessageType.Status => NodeStatus.MaxBytes(worker.Options.Nodes.Count),
            MessageType.MergeState => 2L * sizeof(ulong) * worker.Peers.MemberCount,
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
