using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Protocol;

namespace Dpwa.Rpc;

/// <summary>The answer of a peer to a question, or why there is none.</summary>
/// <param name="Failure">Why there is no answer; no text if there is one.</param>
/// <param name="Header">The header of the answer.</param>
/// <param name="Body">The body, leased and checked; null if there is none.</param>
internal readonly record struct Response(Failure Failure, MessageHeader Header = default, IncomingPayload? Body = null)
{
    public bool IsSuccess => Failure.Text is null;

    /// <summary>The exception of the system behind the failure, if any.</summary>
    public Exception? Cause { get; init; }
}

/// <summary>Asks peers for what they answer with a body: a model, a layout, or the state of the final merge.</summary>
internal sealed class RpcClient(RpcEndpoint worker)
{
    private const long MaxText = 4 * 1024;

    private readonly ReceiveBuffers _buffers = new();

    /// <summary>Asks a peer. The caller disposes the body.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Response> AskAsync(PeerRecord peer, MessageHeader question)
    {
        using ResponseLease answer = await worker.Connections.AskAsync(peer, question).ConfigureAwait(false);
        if (answer.Failure.Text is not null)
            return new(answer.Failure) { Cause = answer.Cause };
        Link link = answer.Link!;
        MessageHeader header = link.Theirs;
        if (Check(question, header, link) is { Text: not null } fault)
        {
            link.Abort();
            return new(fault);
        }

        bool isModel = header.Type == MessageType.Snapshot;
        IncomingPayload body = isModel
            ? _buffers.Rent(worker.Layout!, worker.Layout!.Range(question.WithOptimizerState))
            : ReceiveBuffers.Small((long)header.BodyLength);
        Failure failure;
        try
        {
            failure = isModel
                ? await link.Transfer.CopyAsync(give: null, body, body.Range).ConfigureAwait(false)
                : await link.Transfer.MoveAsync(give: null, body).ConfigureAwait(false);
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

    /// <summary>Returns a failure if the body of an answer must not be received.</summary>
    private Failure Check(in MessageHeader question, in MessageHeader answer, Link link)
    {
        if (answer.Type == MessageType.Snapshot && answer.Fingerprint != worker.Layout!.Fingerprint)
            return new(FailureKind.OtherModel, $"{link.PeerName} sent the parameters of another model");
        if (answer.Type == MessageType.Snapshot && question.Wanted != 0 && question.Wanted != answer.Sequence)
            return new(FailureKind.Protocol, $"{link.PeerName} sent other parameters than requested");
        long longest = answer.Type switch
        {
            MessageType.Snapshot => worker.Layout!.Range(question.WithOptimizerState).Length,
            MessageType.Layout => 4L * worker.Layout!.EncodedLength + 64 * 1024,
            MessageType.Status => NodeStatus.MaxBytes(worker.Options.Nodes.Count),
            MessageType.MergeState => 2L * sizeof(ulong) * worker.Peers.MemberCount,
            _ => MaxText,
        };
        bool fits = answer.Type == MessageType.Snapshot
            ? answer.BodyLength == (ulong)longest
            : answer.BodyLength > 0 && answer.BodyLength <= (ulong)longest;
        return fits
            ? default
            : new(FailureKind.Protocol, $"{link.PeerName} announced a body of {answer.BodyLength:N0} bytes; expected {longest:N0}");
    }
}
