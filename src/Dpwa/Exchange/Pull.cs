using System.Runtime.CompilerServices;
using Dpwa.Exchange.Peers;
using Dpwa.Protocol;

namespace Dpwa.Exchange;

/// <summary>
/// The exchange of the original dpwa (arXiv 1611.04581): copies the newest parameters of a peer, which the trainer then averages
/// with its own. The peer does not change.
/// </summary>
internal sealed class Pull(WorkerContext worker, Connections connections, Questions questions, MixingFactor factor) : IExchange
{
    private readonly MemorySharing _sharing = new(worker, connections);

    /// <summary>The peer's parameters, until the trainer takes them; it then disposes the body.</summary>
    public Reply? Result { get; set; }

    /// <summary>When the last question was asked.</summary>
    public TimeSpan AskedAt { get; private set; }

    /// <inheritdoc/>
    public bool IsFree => Result is null;

    /// <inheritdoc/>
    public bool IsAwaited => true;

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        Failure failure = await _sharing.AgreeAsync(peer).ConfigureAwait(false);
        if (failure.Text is not null)
            return failure;
        AskedAt = worker.Now;

        // No snapshot is averaged with twice.
        Reply reply = await questions
            .AskAsync(peer, worker.Message(MessageType.Fetch, peer.Id) with
            {
                Flags = MessageHeader.NewerOnly,
                Sequence = peer.Averaged.Sequence,
                SeenIncarnation = peer.Averaged.Incarnation,
            })
            .ConfigureAwait(false);
        if (!reply.IsSuccess)
            return reply.Failure;
        if (factor.JudgeLossOf(reply.Header) is { Text: not null } fault)
        {
            reply.Body!.Dispose();
            return fault;
        }

        lock (worker.Gate)
        {
            (Result, peer.Averaged) = (reply, (reply.Header.Incarnation, reply.Header.Sequence));
            peer.Received(reply.Body!.Length, worker.Now - peer.AnsweredAt);
            return default;
        }
    }

    /// <summary>Refuses: a pull is a fetch, which every worker answers.</summary>
    public ValueTask AnswerAsync(Link link)
    {
        link.Refuse(RefusalReason.Unsupported);
        return default;
    }
}
