using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Protocol;

namespace Dpwa.Rpc;

/// <summary>
/// Agrees with a peer, once on each connection, to read each other's states in memory instead of sending them. Whether both are on
/// one host shows when each opens the other's memory.
/// </summary>
internal sealed class MemorySharing(RpcEndpoint worker)
{
    /// <summary>
    /// Asks a peer, unless the two have already talked about it. Returns a failure if the peer does not answer, or if the options
    /// demand shared memory and there is none.
    /// </summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> AgreeAsync(PeerRecord peer)
    {
        string? problem = "this worker has none";
        if (worker.Memory is not null)
        {
            Link? link = worker.Connections.Find(peer);
            if (link is null or { Memory: null, WhyNoMemory: null })
            {
                Failure failure = await AskAsync(peer).ConfigureAwait(false);
                if (failure.Text is not null)
                    return failure;
                link = worker.Connections.Find(peer);
            }

            problem = link?.WhyNoMemory;
        }

        return problem is null || worker.Options.Transport != TransportChoice.SharedMemory
            ? default
            : new(FailureKind.NotShared, $"{worker.Describe(peer.Id)} and this worker cannot use shared memory: {problem}");
    }

    /// <summary>Answers a peer that has asked.</summary>
    public static async ValueTask AnswerAsync(RpcEndpoint worker, Link link)
    {
        if (worker.Memory is null)
        {
            link.Refuse(RefusalReason.NotShared);
            return;
        }

        link.Answer(worker.Message(MessageType.Map, link.Peer));
        await OpenAsync(link, worker.Memory).ConfigureAwait(false);
    }

    private async ValueTask<Failure> AskAsync(PeerRecord peer)
    {
        MessageHeader question = worker.Message(MessageType.MapRequest, peer.Id);
        using ResponseLease answer = await worker.Connections.AskAsync(peer, question).ConfigureAwait(false);
        if (answer.Link is not { } link)
            return answer.Failure;
        if (answer.Failure.Text is null)
            await OpenAsync(link, worker.Memory!).ConfigureAwait(false);
        else if (link.Theirs.Reason is RefusalReason.NotShared or RefusalReason.Unsupported)
            link.WhyNoMemory = "the peer has none";

        // For any other reason, it refuses an exchange too, which tells more about it.
        return default;
    }

    /// <summary>Both sides do this: they open each other's memory, and use it only if both could.</summary>
    private static async ValueTask OpenAsync(Link link, ISharedMemory memory)
    {
        using var mine = new BytesPayload(memory.Ticket);
        using IncomingPayload theirs = ReceiveBuffers.Small(mine.Length);
        Failure failure = await link.Transfer.MoveAsync(mine, theirs).ConfigureAwait(false);
        string problem = failure.Text;
        IPeerMemory? opened = problem is null ? memory.TryOpen(theirs.Segment(0).Span, out problem) : null;

        // If both have asked, they agree twice. If the connection ends now, this is disposed with it.
        link.Memory?.Dispose();
        link.Memory = opened;
        bool canPeer = await link.Transfer.ConfirmAsync(opened is not null, changesPeer: false).ConfigureAwait(false);
        if (opened is not null && canPeer)
            return;
        opened?.Dispose();
        (link.Memory, link.WhyNoMemory) = (null, opened is null ? problem : "the peer cannot open that of this worker");
    }
}
