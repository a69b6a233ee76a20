using Dpwa.Model;
using Dpwa.Protocol;
using Dpwa.Tests.Support;
using static Dpwa.Tests.Hostile.AttackedCluster;

namespace Dpwa.Tests.Hostile;

/// <summary>One peer lies in its headers, without encryption. The three others go on, or at least name it.</summary>
public class LyingMemberTests
{
    /// <summary>The case <c>takeover</c>.</summary>
    [Fact]
    public void A_huge_model_with_a_clock_ahead_is_not_taken_over()
    {
        using var cluster = new AttackedCluster();
        cluster.Train(20);
        OfferOnce(cluster, known => new() { Clock = known.Clock + 50, Work = known.Work + 500 }, value: 1e6f);
        cluster.KeepsAveraging();
        Assert.All(cluster.Models, model => Assert.InRange(model[0], 0.9, 1.1));
        AssertWarned(cluster, "the model of w4 is an outlier");
    }

    [Fact]
    public void A_plausible_model_with_more_work_replaces_all_others_and_the_first_worker_names_its_source()
    {
        using var cluster = new AttackedCluster();
        cluster.Train(20);
        OfferOnce(cluster, _ => new() { Clock = 1e9 }, value: 2);
        cluster.KeepsAveraging();
        Assert.All(cluster.Models, model => Assert.InRange(model[0], 1.9, 2.1));
        Assert.All(cluster.Workers, worker => Assert.InRange(worker.Clock, 1e9, 2e9));
        AssertWarned(cluster, "the model of w1 is replaced with that of w4");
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

    [Fact]
    public void A_connection_in_the_name_of_a_peer_does_not_keep_a_worker_from_that_peer()
    {
        using var cluster = new AttackedCluster();
        foreach ((int victim, int posed) in from a in Enumerable.Range(0, 3) from b in Enumerable.Range(0, 3) where a != b select (a, b))
        {
            cluster.Attack(victim, async peer =>
            {
                await Ask(peer, cluster.Request(MessageType.Ping, sender: $"w{posed + 1}"));
                while (await peer.Header() is var request)
                    peer.Send(Frames.Of(Frames.Reply(request, MessageType.Refusal, $"w{posed + 1}") with { Reason = RefusalReason.Busy }));
            });
        }

        cluster.Train(30);
        cluster.KeepsAveraging();
    }

    /// <summary>The worker would pass the request on through the connection that waits for the answer.</summary>
    [Fact]
    public void A_peer_cannot_ask_for_its_own_status()
    {
        using var cluster = new AttackedCluster(new() { Members = new() { Gossip = 4 } });
        cluster.Train(5);
        MessageHeader answer = default;
        cluster.Serve(async peer =>
        {
            peer.Send(Frames.Of(Frames.Reply(await peer.Header(), MessageType.Refusal, Liar) with { Reason = RefusalReason.Busy }));
            peer.Send(Frames.Of(cluster.Request(MessageType.StatusRequest) with { Incarnation = 0, Subject = MessageHeader.IdOf(Liar) }));
            answer = await peer.Header();
        });
        cluster.KeepsAveraging();
        Assert.Equal(RefusalReason.NotReady, answer.Reason);
    }

    /// <summary>The case <c>isolate</c>.</summary>
    [Fact]
    public void An_answer_of_another_training_isolates_nobody()
    {
        using var cluster = new AttackedCluster();
        cluster.Serve(afterSteps: 20, script: async peer =>
        {
            MessageHeader offer = await peer.Header();
            peer.Send(Frames.Of(Frames.Reply(offer, MessageType.Accepted, Liar) with { Clock = offer.Clock, Lineage = new(0xFFFF, 7) }));
            await Swap(peer, 1);
        });
        cluster.KeepsAveraging();
        AssertWarned(cluster, "answered with the model of another training");
        AssertWarned(cluster, "w4 failed (Protocol)");
    }

    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("dpwa")]
    public void A_worker_that_has_just_started_leaves_a_training_that_only_one_peer_is_in(string method)
    {
        using var cluster = new AttackedCluster(GossipMethods.Options(method));
        cluster.Attack(0, peer => Ask(peer, cluster.Request(MessageType.Fetch) with { Lineage = new(0xFFFF, 7) }));

        // The first worker starts alone, and the two others meet each other first.
        cluster.Train(3, only: [0]);
        cluster.Workers[1].RemovePeer("w1");
        cluster.Workers[2].RemovePeer("w1");
        cluster.Train(3, only: [1, 2]);
        cluster.Workers[1].AddPeer(cluster.Nodes[0]);
        cluster.Workers[2].AddPeer(cluster.Nodes[0]);

        cluster.KeepsAveraging();
        AssertWarned(cluster, "w4 has led this worker into a later training");
    }

    [Theory]
    [InlineData(1e9, 0)]
    [InlineData(double.MaxValue, 0)]
    [InlineData(20, float.MaxValue)]
    public void An_implausible_clock_or_work_is_ignored(double clock, float work)
    {
        using var cluster = new AttackedCluster();
        cluster.Train(20);
        OfferOnce(cluster, known => known with { Clock = clock, Work = work });
        cluster.KeepsAveraging();
        Assert.All(cluster.Workers, worker => Assert.InRange(worker.Clock, 115, 121));
        Assert.All(cluster.Workers, worker => Assert.InRange(Inside.StateOf(worker)!.Newest!.Version.Work, 115, 500));
        AssertWarned(cluster, "w4 claims the clock");
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2000)]
    public void A_distant_but_plausible_clock_is_averaged_and_reported(double clock)
    {
        using var cluster = new AttackedCluster();
        cluster.Train(200);
        OfferOnce(cluster, known => known with { Clock = clock });
        cluster.KeepsAveraging();
        Assert.Equal(300 + (clock - 200) / 6, cluster.Workers.Average(worker => worker.Clock), tolerance: 2);
        AssertWarned(cluster, "the clock of w4 is");
    }

    [Fact]
    public void Claims_of_loads_rounds_and_non_IID_data_stop_nobody()
    {
        using var cluster = new AttackedCluster();
        cluster.Train(20);
        byte loads = 0;
        cluster.Attack(0, times: 50, script: async peer =>
        {
            ModelVersion known = (await Ask(peer, cluster.Request(MessageType.Ping))).Version;
            MessageHeader offer = cluster.Request(MessageType.Offer) with { Version = known, Round = ulong.MaxValue, IsNonIid = true };
            await Ask(peer, offer with { Loads = loads += 100 });
            await Swap(peer, 1);
            peer.Send(Frames.Of(offer with { Loads = (byte)(loads + 1), IsIsolated = true }));
            await peer.Pause(TimeSpan.FromMilliseconds(200));
        });
        cluster.KeepsAveraging();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Only_a_request_that_knows_the_training_ends_it_and_its_sender_is_named(bool knowsLineage)
    {
        using var cluster = new AttackedCluster();
        cluster.Train(20);
        cluster.Attack(0, async peer =>
        {
            Lineage known = (await Ask(peer, cluster.Request(MessageType.Ping))).Lineage;
            await Ask(peer, cluster.Request(MessageType.Ping) with { End = 1, Lineage = knowsLineage ? known : default });
        });
        cluster.Train(10);
        Assert.All(cluster.Workers, worker => Assert.Equal(knowsLineage, worker.IsEnding));
        Assert.Equal(knowsLineage, cluster.Logs.Of(121).Any(line => line.EndsWith("as w4 reports", StringComparison.Ordinal)));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(int.MaxValue)]
    public void Goodbyes_in_the_names_of_all_workers_stop_nobody(int times)
    {
        using var cluster = new AttackedCluster();
        cluster.Train(20);
        foreach ((int worker, string name) in new[] { (0, "w2"), (0, "w3"), (1, "w1"), (1, "w3"), (2, "w1"), (2, "w2") })
        {
            cluster.Attack(worker, times: times, script: async peer =>
            {
                await Ask(peer, cluster.Request(MessageType.Ping, name));
                peer.Send(Frames.Of(cluster.Request(MessageType.Goodbye, name)));
                await peer.Pause(TimeSpan.FromSeconds(1));
            });
        }

        cluster.KeepsAveraging();
    }

    [Fact]
    public void A_peer_that_only_gives_weight_cannot_make_it_overflow()
    {
        using var cluster = new AttackedCluster(GossipMethods.Options("gosgd"));
        cluster.Train(20);
        cluster.Attack(0, times: 600, script: async peer =>
        {
            double weight = Math.Min(double.MaxValue, 3 * cluster.Workers[0].Status.Weight);
            peer.Send(Frames.Of(cluster.Request(MessageType.Offer) with { Weight = weight }));
            if ((await peer.Header()).Type != MessageType.Accepted)
                return;
            peer.Send(Answers.Model(cluster.Models[0]));
            await peer.Receive(MessageHeader.TrailerSize);
        });
        cluster.Train(100);
        Assert.InRange(cluster.Workers[0].Status.Weight, 1, 1e9);
        cluster.KeepsAveraging(200);
    }

    [Fact]
    public void A_peer_that_only_takes_weight_cannot_use_it_up()
    {
        using var cluster = new AttackedCluster(GossipMethods.Options("gosgd"));
        cluster.Serve(afterSteps: 1, script: async peer =>
        {
            while (true)
            {
                MessageHeader offer = await peer.Header();
                peer.Send(Frames.Of(Frames.Reply(offer, MessageType.Accepted, Liar) with { Weight = offer.Weight }));
                peer.Send(await peer.ReceiveModel());
            }
        });
        cluster.Train(2000);
        cluster.KeepsAveraging();
    }

    /// <summary>Lets the liar swap once with w1, with a version that it derives from that worker's.</summary>
    private static void OfferOnce(AttackedCluster cluster, Func<ModelVersion, ModelVersion> claim, float value = 1) =>
        cluster.Attack(0, async peer =>
        {
            ModelVersion known = (await Ask(peer, cluster.Request(MessageType.Ping))).Version;
            await Ask(peer, cluster.Request(MessageType.Offer) with { Version = claim(known) });
            await Swap(peer, value);
        });

    private static void AssertWarned(AttackedCluster cluster, string text) =>
        Assert.Contains(cluster.Warnings, line => line.Contains(text, StringComparison.Ordinal));
}
