using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;
using static Dpwa.Tests.Faults.Hostile.AttackedCluster;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>One peer that stalls, without encryption, does not keep three workers from averaging.</summary>
public class StallingPeerTests
{
    private const int Always = int.MaxValue;

    /// <summary>The peer crashes in each exchange, and is restarted.</summary>
    [Fact]
    public void Abandoned_offers_block_no_worker()
    {
        using var cluster = new AttackedCluster();
        cluster.Train(20);
        ulong incarnation = 100;
        foreach (int worker in (int[])[0, 1])
        {
            cluster.Attack(worker, times: Always, script: async peer =>
            {
                await Ask(peer, cluster.Request(MessageType.Offer) with { Incarnation = ++incarnation });
                await peer.Pause(TimeSpan.FromSeconds(4));
            });
        }

        cluster.Train(150);
        cluster.KeepsAveraging(300);
    }

    /// <summary>Each pause is shorter than a timeout, so no exchange fails.</summary>
    [Theory]
    [InlineData("answer")]
    [InlineData("model")]
    [InlineData("receipt")]
    public void A_peer_that_is_slow_as_client_and_as_server_blocks_no_worker(string late)
    {
        using var cluster = new AttackedCluster();
        cluster.Serve(afterSteps: 20, script: async peer =>
        {
            while (true)
            {
                WireMessage offer = await peer.Header();
                await PauseBefore("answer", peer);
                WireMessage acceptance = Frames.Reply(offer, MessageType.Acceptance, Liar);
                peer.Send(
                    Frames.Of(acceptance with { Clock = offer.Clock, InitialWeights = offer.InitialWeights }));
                await SwapSlowly(peer);
            }
        });
        cluster.Train(5);
        for (int worker = 0; worker < 3; worker++)
        {
            WireMessage offer = cluster.Request(MessageType.Offer);
            cluster.Attack(worker, times: Always, script: async peer =>
            {
                ModelVersion same = Inside.StateOf(cluster.Workers[0])!.Newest!.Version;
                await Ask(peer, offer with { Clock = same.Clock, InitialWeights = same.InitialWeights });
                await SwapSlowly(peer, extra: TimeSpan.FromSeconds(1));
            });
        }

        cluster.Train(100);
        cluster.KeepsAveraging();

        Task PauseBefore(string part, ScriptedConnection peer) => peer.Pause(TimeSpan.FromSeconds(part == late ? 0.9 : 0));

        async Task SwapSlowly(ScriptedConnection peer, TimeSpan extra = default)
        {
            await peer.Pause(extra);
            await PauseBefore("model", peer);
            byte[] theirs = await peer.Receive(Answers.Model(Answers.Values).Length);
            peer.Send(theirs);
            await PauseBefore("receipt", peer);
            peer.Send(theirs.AsSpan(^Envelope.ChecksumSize..));
            await peer.Receive(Envelope.ChecksumSize);
        }
    }

    [Theory]
    [Slow]
    [InlineData("dpwa")]
    [InlineData("gosgd")]
    public void A_peer_that_stalls_as_server_cannot_end_its_backoff_with_a_message(string method)
    {
        using var cluster = new AttackedCluster(GossipMethods.Options(method));
        cluster.Serve(async peer =>
        {
            await peer.Header();
            await peer.Pause(TimeSpan.FromSeconds(2));
        });
        cluster.Attack(0, times: Always, script: async peer =>
        {
            await Ask(peer, cluster.Request(MessageType.Ping));
            await peer.Pause(TimeSpan.FromMilliseconds(1));
        });

        cluster.Train(600);
        Assert.InRange(cluster.Workers[0].Peers.Single(peer => peer.Name == Liar).Failures, 1, 6);
        Assert.Contains(cluster.Logs.Warnings, line => line.Is(nameof(LogMessages.PeerFailed), ("Peer", Liar)));
    }

    [Fact]
    public void Readers_that_stall_do_not_hold_all_of_max_serves()
    {
        using var cluster = new AttackedCluster(GossipMethods.Options("dpwa") with { MaxServes = 3 }, window: 200);
        cluster.Train(20);
        for (int i = 0; i < 3; i++)
        {
            cluster.Attack(0, times: Always, script: async peer =>
            {
                peer.Send(Frames.Of(cluster.Request(MessageType.Fetch, "stranger")));
                if ((await peer.Header()).Type == MessageType.Snapshot)
                    await peer.Pause(TimeSpan.FromSeconds(5.001));
            });
        }

        cluster.Train(60);
        long before = cluster.Workers[1].Peers[0].Exchanges;
        cluster.KeepsAveraging();
        Assert.InRange(cluster.Workers[1].Peers[0].Exchanges - before, 30, 100);
    }
}
