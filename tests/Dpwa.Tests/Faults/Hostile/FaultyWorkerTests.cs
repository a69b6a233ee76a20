using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;
using static Dpwa.Tests.Faults.Hostile.AttackedCluster;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>One member has a bug, or has diverged. The three others go on.</summary>
public class FaultyWorkerTests
{
    /// <summary>The case <c>state transfer</c>.</summary>
    [Fact]
    public void A_model_with_huge_values_and_a_later_clock_is_not_copied()
    {
        using var cluster = new AttackedCluster();
        cluster.Train(20);
        cluster.Attack(0, async peer =>
        {
            // A ledger with 500 steps and no plan.
            await Ask(peer, cluster.Request(MessageType.Offer) with { Clock = 70, ContainedSteps = 500 }, ledger: [1, 0xF4, 0x03, 0, 0]);
            await Swap(peer, 1e6f);
        });
        cluster.KeepsAveraging();
        Assert.All(cluster.Models, model => Assert.InRange(model[0], 0.9, 1.1));
        Assert.Contains(
            cluster.Logs.Warnings,
            line => line.Is(nameof(LogMessages.PeerRejected)) && line["Why"].Contains(Liar, StringComparison.Ordinal));
    }

    /// <summary>The worker would ask two peers on one connection, and lose the first request.</summary>
    [Fact]
    public void A_connection_cannot_change_its_sender()
    {
        using var cluster = new AttackedCluster();
        bool isAnswered = false;
        cluster.Attack(0, async peer =>
        {
            await Ask(peer, cluster.Request(MessageType.Ping, sender: "w2"));
            await Ask(peer, cluster.Request(MessageType.Ping, sender: "w3"));
            isAnswered = true;
        });
        cluster.KeepsAveraging();
        Assert.False(isAnswered);
    }

    /// <summary>The worker would pass the request on through the connection that waits for the answer.</summary>
    [Fact]
    public void A_peer_cannot_ask_for_its_own_status()
    {
        using var cluster = new AttackedCluster(new() { Method = "ad-psgd", Discovery = new() { Gossip = 4 } });
        cluster.Train(5);
        WireMessage answer = default;
        cluster.Serve(async peer =>
        {
            peer.Send(Frames.Of(Frames.Reply(await peer.Header(), MessageType.Refusal, Liar) with { Reason = RefusalReason.Busy }));
            byte[] aboutLiar = Proto.Fixed(3, NameHash.Of(Liar));
            peer.Send(Frames.With(aboutLiar, cluster.Request(MessageType.StatusRequest) with { Incarnation = 0 }));
            answer = await peer.Header();
        });
        cluster.KeepsAveraging();
        Assert.Equal(RefusalReason.NotReady, answer.Reason);
    }
}
