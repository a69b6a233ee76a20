using Dpwa.Simulation;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Simulation;

namespace Dpwa.Tests.Exchange;

/// <summary>
/// Tests timeouts that adapt to a peer's earlier response times, and the default deadline, which depends on the size of
/// the model.
/// </summary>
public class AdaptiveTimeTests
{
    private const double Megabytes = 1e6;

    [Fact]
    public void A_peer_that_was_fast_and_has_gone_silent_costs_a_second_and_not_a_minute()
    {
        var scene = new Scene(TimeSpan.FromSeconds(60));
        Assert.Equal(UpdateOutcome.Averaged, scene.Step().Outcome);
        Assert.Equal(0.01, scene.Peer.Latency!.Value.TotalSeconds, 1e-6);
        scene.Latency = double.PositiveInfinity;
        UpdateResult silent = scene.Step();
        Assert.Equal(UpdateOutcome.TimedOut, silent.Outcome);
        Assert.Equal(1.01, scene.Waited, 1e-3);
        Assert.Matches("did not answer.* within 1.01 s", silent.Reason);
    }

    [Fact]
    public void A_peer_of_which_nothing_is_known_is_given_the_whole_time_out()
    {
        var scene = new Scene(TimeSpan.FromSeconds(60)) { Latency = double.PositiveInfinity };
        Assert.Equal(UpdateOutcome.TimedOut, scene.Step().Outcome);
        Assert.Equal(60, scene.Waited, 0.02);
    }

    [Fact]
    public void A_short_time_out_is_never_exceeded_however_slow_the_peer_has_been()
    {
        var scene = new Scene(TimeSpan.FromMilliseconds(300)) { Latency = 0.25 };
        Assert.Equal(UpdateOutcome.Averaged, scene.Step().Outcome);
        scene.Latency = double.PositiveInfinity;
        scene.Step();
        Assert.Equal(0.3, scene.Waited, 0.02);
    }

    /// <summary>
    /// The peer becomes slower for good. The timeout doubles until it is long enough, and from then on no step fails.
    /// </summary>
    [Fact]
    public void A_peer_that_answers_later_from_now_on_is_found_again_by_doubling()
    {
        var scene = new Scene(TimeSpan.FromSeconds(10));
        for (int i = 0; i < 10; i++)
            scene.Step();
        scene.Latency = 3;
        var waits = new List<double>();
        while (scene.Step().Outcome == UpdateOutcome.TimedOut)
        {
            waits.Add(Math.Round(scene.Waited, 1));
            Assert.InRange(waits.Count, 1, 10);
        }

        Assert.Equal([1, 2], waits);
        for (int i = 0; i < 20; i++)
            Assert.Equal(UpdateOutcome.Averaged, scene.Step().Outcome);
        Assert.Equal(3, scene.Peer.Latency!.Value.TotalSeconds, 0.3);
    }

    /// <summary>200 MB take 16 s at 100 Mbit/s (12.5 MB/s), and a small model has ten timeouts.</summary>
    [Theory]
    [InlineData(200, 7, true)]
    [InlineData(200, 6, false)]
    [InlineData(1, 0.05, true)]
    [InlineData(1, 0.03, false)]
    public void By_default_a_large_model_has_twice_the_time_of_a_hundred_megabits_a_second_and_a_small_one_ten_time_outs(
        double megabytes, double rate, bool arrives)
    {
        var network = new VirtualNetworkSettings { BytesPerSecond = rate * Megabytes };
        var cluster = new VirtualCluster(
            GossipMethods.Options("dpwa").Nodes(2), ParameterLayout.Flat((int)(megabytes * Megabytes) / sizeof(float)), seed: 1, network);
        cluster.UpdateSend(1, 1);
        cluster.UpdateSend(0, 1);
        TimeSpan start = cluster.Now;
        UpdateResult result = cluster.UpdateWait(0, 1);
        Assert.True((arrives ? UpdateOutcome.Averaged : UpdateOutcome.TimedOut) == result.Outcome, $"{result.Outcome}: {result.Reason}");
        double least = arrives ? megabytes / rate : 24;
        Assert.InRange((cluster.Now - start).TotalSeconds, least, arrives ? least + 1 : Math.Max(25, 2 * megabytes / 12.5) + 1);
    }

    [Fact]
    public void A_deadline_that_is_given_holds_for_every_model()
    {
        var options = new DpwaOptions { Method = "dpwa", ExchangeDeadline = TimeSpan.FromSeconds(40) };
        Assert.Equal(TimeSpan.FromSeconds(40), options.DeadlineFor(long.MaxValue));
        Assert.Equal(TimeSpan.FromSeconds(25), new DpwaOptions().DeadlineFor(156_000_000));
        Assert.Equal(TimeSpan.FromSeconds(32), new DpwaOptions().DeadlineFor(200_000_000));
        Assert.Equal(TimeSpan.FromSeconds(50),
            new DpwaOptions { Method = "dpwa", Timeout = TimeSpan.FromSeconds(5) }.DeadlineFor(200_000_000));
    }

    [Fact]
    public void The_latency_and_the_throughput_of_a_peer_are_measured_apart()
    {
        const int values = 1_000_000;
        var network = new VirtualNetworkSettings
        {
            BytesPerSecond = values * sizeof(float),
            Latency = 0.05,
        };
        var cluster = new VirtualCluster(GossipMethods.Options("dpwa").Nodes(2), ParameterLayout.Flat(values), seed: 1, network);
        cluster.UpdateSend(1, 1);
        cluster.UpdateSend(0, 1);
        Assert.Equal(UpdateOutcome.Averaged, cluster.UpdateWait(0, 1).Outcome);
        PeerStatus peer = cluster.Node(0).Worker.Peers.Statuses(cluster.Now).Single();
        Assert.Equal(0.1, peer.Latency!.Value.TotalSeconds, 1e-2);
        Assert.Equal(4 * Megabytes, peer.Throughput!.Value, 0.1 * Megabytes);
    }

    /// <summary>
    /// Tests unequal links with widely varying latency. Adaptive timeouts must not mistake a slow peer for a dead one.
    /// If all nodes send requests as fast as they can, transfers queue up, and a few steps move on to another peer.
    /// </summary>
    [Theory]
    [InlineData(1, 0.002)]
    [InlineData(6, 0.05)]
    public void On_unequal_links_no_exchange_fails_for_being_as_slow_as_before(int asking, double failing)
    {
        const int nodes = 6, values = 100_000;
        var network = new VirtualNetworkSettings
        {
            BytesPerSecond = Distribution.LogNormal(values * sizeof(float) / 0.5, 0.7),
            Latency = Distribution.LogNormal(0.02, 1),
        };
        var cluster = new VirtualCluster(
            new DpwaOptions { Method = "dpwa", Timeout = TimeSpan.FromSeconds(60) }.Nodes(nodes),
            ParameterLayout.Flat(values), seed: 5, network);
        int steps = 0;
        for (int i = asking; i < nodes; i++)
            cluster.UpdateSend(i, 1);
        cluster.Run(TimeSpan.FromMinutes(1));
        for (int i = 0; i < asking; i++)
            Step(i);
        cluster.Run(TimeSpan.FromMinutes(10));
        Assert.InRange(steps, 200, 100_000);
        Assert.InRange(
            Enumerable.Range(0, asking).Sum(i => cluster.Node(i).Worker.Peers.Statuses(cluster.Now).Sum(p => p.Failures)),
            0,
            failing * steps);

        void Step(int node)
        {
            cluster.UpdateSend(node, 1);
            cluster.UpdateWait(node, 1, _ =>
            {
                steps++;
                cluster.After(TimeSpan.FromMilliseconds(1), () => Step(node));
            });
        }
    }

    /// <summary>A worker with a peer that answers as late as the test says.</summary>
    private sealed class Scene
    {
        private readonly VirtualCluster _cluster;

        public Scene(TimeSpan timeout) => _cluster = new VirtualCluster(
            new DpwaOptions { Method = "dpwa", Timeout = timeout }.Nodes(2), ParameterLayout.Flat(100), seed: 1,
            new() { Latency = 0.005 });

        /// <summary>The time from a question to the answer, in seconds. The shortest is that of the network, 10 ms.</summary>
        public double Latency { get; set; } = 0.01;

        /// <summary>The duration of the last step, in seconds.</summary>
        public double Waited { get; private set; }

        public PeerStatus Peer => _cluster.Node(0).Worker.Peers.Statuses(_cluster.Now).Single();

        /// <summary>Runs a step, as soon as the peer has published and may be asked.</summary>
        public UpdateResult Step()
        {
            _cluster.UpdateSend(1, 1);
            do
                _cluster.Run(TimeSpan.FromMilliseconds(100));
            while (Peer.State == PeerState.BackingOff || _cluster.Node(1).Host.IsFrozen);

            // The peer is suspended until it may answer.
            if (Latency > 0.01)
                _cluster.Freeze(1, true);
            if (double.IsFinite(Latency))
                _cluster.After(TimeSpan.FromSeconds(Latency - 0.005), () => _cluster.Freeze(1, false));
            TimeSpan start = _cluster.Now;
            _cluster.UpdateSend(0, 1);
            UpdateResult result = _cluster.UpdateWait(0, 1);
            Waited = (_cluster.Now - start).TotalSeconds;
            return result;
        }
    }
}
