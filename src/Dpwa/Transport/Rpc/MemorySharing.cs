using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>
/// Negotiates shared memory with a peer, once on each connection. The two are on one host if each can open the other's memory.
/// </summary>
/// <remarks>
/// After the request, the two sides swap tickets, which say where their memory is. Each tries to open the other's memory and
/// tells it the result. The link keeps the outcome in <see cref="Link.Memory"/> or <see cref="Link.WhyNoMemory"/>. If both
/// are null, it has not negotiated yet.
/// </remarks>
internal static class MemorySharing
{
    /// <inheritdoc cref="ITransport.ShareMemoryAsync"/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public static async ValueTask<Failure> AgreeAsync(RpcEndpoint endpoint, PeerRecord peer)
    {
        string? problem = "it is not enabled on this worker";
        if (endpoint.Memory is not null)
        {
            Link? link = endpoint.Connections.Find(peer);
            if (link is null or { Memory: null, WhyNoMemory: null })
            {
                Failure failure = await AskAsync(endpoint, peer).ConfigureAwait(false);
                if (failure.Exists)
                    return failure;
                link = endpoint.Connections.Find(peer);
            }

            problem = link?.WhyNoMemory;
        }

        bool isRequired = endpoint.Options.Transport == TransportChoice.SharedMemory;
        if (problem is null || !isRequired)
            return default;
        return new Failure(FailureKind.NotShared, $"{endpoint.Describe(peer.Id)} and this worker cannot use shared memory: {problem}");
    }

    /// <summary>Answers a peer's request for shared memory.</summary>
    public static async ValueTask AnswerAsync(RpcEndpoint endpoint, Link link)
    {
        if (endpoint.Memory is null)
        {
            link.Refuse(RefusalReason.NotShared);
            return;
        }

        link.Answer(MessageType.Map);
        await OpenAsync(link, endpoint.Memory).ConfigureAwait(false);
    }

    private static async ValueTask<Failure> AskAsync(RpcEndpoint endpoint, PeerRecord peer)
    {
        var request = new RawMessage(MessageType.MapRequest);
        using ResponseLease answer = await endpoint.AskAsync(peer, request).ConfigureAwait(false);
        if (answer.Call is not Link link)
            return answer.Failure;
        if (!answer.Failure.Exists)
            await OpenAsync(link, endpoint.Memory!).ConfigureAwait(false);
        else if (link.Message.Envelope.Reason is RefusalReason.NotShared or RefusalReason.Unsupported)
            link.WhyNoMemory = "it is not enabled on the peer";

        // Any other refusal also applies to the exchange that follows, and is reported there.
        return default;
    }

    /// <summary>Opens the peer's memory. Both sides do this, and use shared memory only if both succeed.</summary>
    private static async ValueTask OpenAsync(Link link, ISharedMemory memory)
    {
        byte[] theirs = new byte[memory.Ticket.Length];
        Failure failure = await link.Transfer.MoveAsync(new BytesPayload(memory.Ticket), new BytesPayload(theirs)).ConfigureAwait(false);
        string problem = failure.Text;
        IPeerMemory? opened = problem is null ? memory.TryOpen(theirs, out problem) : null;

        // If both sides sent a request, they negotiate twice. Assign the memory now, so that it is disposed if the
        // connection ends.
        link.Memory?.Dispose();
        link.Memory = opened;
        bool hasPeerOpened = await link.Transfer.ConfirmAsync(opened is not null).ConfigureAwait(false);
        if (opened is not null && hasPeerOpened)
            return;
        opened?.Dispose();
        link.Memory = null;
        link.WhyNoMemory = opened is null ? problem : "the peer cannot open this worker's memory";
    }
}
