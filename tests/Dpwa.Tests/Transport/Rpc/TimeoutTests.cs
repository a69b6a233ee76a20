using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Transport.Rpc;

/// <summary>Tests the timeout, and the default deadline, which depends on the size of the model.</summary>
public class TimeoutTests
{
    private const double Megabytes = 1e6;

    [Fact]
    public void A_previously_fast_peer_still_gets_the_full_timeout()
    {
        using var scene = new Scene(TimeSpan.FromSeconds(10));
        for (int i = 0; i < 10; i++)
            scene.Step();
        scene.Latency = 9;
        Assert.Equal(UpdateOutcome.Averaged, scene.Step().Outcome);
    }

    [Fact]
    public void A_silent_peer_costs_the_timeout()
    {
        using var scene = new Scene(TimeSpan.FromSeconds(60)) { Latency = double.PositiveInfinity };
        Assert.Equal(UpdateOutcome.TimedOut, scene.Step().Outcome);
        Assert.Equal(60, scene.Waited, 0.02);
    }

    [Fact]
    public void A_short_timeout_is_never_exceeded_however_slow_the_peer_has_been()
    {
        using var scene = new Scene(TimeSpan.FromMilliseconds(300)) { Latency = 0.25 };
        Assert.Equal(UpdateOutcome.Averaged, scene.Step().Outcome);
        scene.Latency = double.PositiveInfinity;
        scene.Step();
        Assert.Equal(0.3, scene.Waited, 0.02);
    }

    /// <summary>8 MB take 0.64 s at 100 Mbit/s (12.5 MB/s). With a timeout of 0.1 s, that is a large model.</summary>
    [Theory]
    [InlineData(8, 7, true)]
    [InlineData(8, 6, false)]
    [InlineData(1, 1.1, true)]
    [InlineData(1, 0.9, false)]
    public void The_default_deadline_is_twice_the_transfer_time_at_100_Mbps_and_at_least_ten_timeouts(
        double megabytes, double rate, bool arrives)
    {
        float[] model = new float[(int)(megabytes * Megabytes) / sizeof(float)];
        var options = new DpwaOptions { Timeout = TimeSpan.FromSeconds(0.1), Method = "ad-psgd" };
        using var mesh = VirtualMesh.Published([model, model], options, new() { BytesPerSecond = rate * Megabytes });

        mesh.Workers[0].UpdateSend(model, 1);
        TimeSpan took = mesh.RunUntil(() => Inside.IsIdle(mesh.Workers[0]));

        Assert.Equal(arrives ? UpdateOutcome.Averaged : UpdateOutcome.TimedOut, mesh.Workers[0].UpdateWait(model, 1).Outcome);
        Assert.Equal(arrives ? megabytes / rate : Math.Max(1, 2 * megabytes / 12.5), took.TotalSeconds, 0.02);
    }

    [Fact]
    public void An_explicit_deadline_applies_to_any_model_size()
    {
        var options = new DpwaOptions { ExchangeDeadline = TimeSpan.FromSeconds(40) };
        Assert.Equal(TimeSpan.FromSeconds(40), options.DeadlineFor(long.MaxValue));
        Assert.Equal(TimeSpan.FromSeconds(25), new DpwaOptions().DeadlineFor(156_000_000));
        Assert.Equal(TimeSpan.FromSeconds(32), new DpwaOptions().DeadlineFor(200_000_000));
        Assert.Equal(TimeSpan.FromSeconds(50), new DpwaOptions { Timeout = TimeSpan.FromSeconds(5) }.DeadlineFor(200_000_000));
    }

    /// <summary>Only a pull ends with the last byte of the model. The time of a swap includes the round trip that confirms it.</summary>
    [Fact]
    public void The_latency_and_the_throughput_of_a_peer_are_measured_apart()
    {
        const int values = 1_000_000;
        var network = new VirtualNetworkSettings
        {
            BytesPerSecond = values * sizeof(float),
            Latency = 0.05,
        };
        float[] model = new float[values];
        using var mesh = VirtualMesh.Published([model, model], new() { Method = "dpwa" }, network);
        mesh.Workers[0].UpdateSend(model, 1);
        mesh.RunUntil(() => Inside.IsIdle(mesh.Workers[0]));
        PeerStatus peer = mesh.Workers[0].Peers.Single();
        Assert.Equal(0.1, peer.Latency!.Value.TotalSeconds, 1e-2);
        Assert.Equal(4 * Megabytes, peer.Throughput!.Value, 0.1 * Megabytes);
    }

    /// <summary>
    /// Tests unequal links with widely varying latency. A slow peer must not be mistaken for a dead one.
    /// If all workers send requests as fast as they can, transfers queue up, and a few steps move on to another peer.
    /// With a pull, each step lasts as long as its transfer, and any number of peers may ask a worker at once.
    /// </summary>
    [Theory]
    [InlineData(1, 0.002)]
    [InlineData(6, 0.05)]
    public void Consistently_slow_links_cause_no_exchange_failures(int asking, double failing)
    {
        const int workers = 6, values = 100_000;
        var network = new VirtualNetworkSettings
        {
            BytesPerSecond = Distribution.LogNormal(values * sizeof(float) / 0.5, 0.7),
            Latency = Distribution.LogNormal(0.02, 1),
        };
        var cluster = new VirtualCluster(
            new DpwaOptions { Method = "dpwa", Timeout = TimeSpan.FromSeconds(60) }.Workers(workers),
            ParameterLayout.Flat(values), seed: 5, network);
        int steps = 0;
        for (int i = asking; i < workers; i++)
            cluster.UpdateSend(i, 1);
        cluster.Run(TimeSpan.FromMinutes(1));
        for (int i = 0; i < asking; i++)
            Step(i);
        cluster.Run(TimeSpan.FromMinutes(10));
        Assert.InRange(steps, 200, 100_000);
        Assert.InRange(
            Enumerable.Range(0, asking).Sum(i => cluster[i].Worker.Endpoint.Peers.Statuses(cluster.Now).Sum(p => p.Failures)),
            0,
            failing * steps);

        void Step(int worker)
        {
            cluster.UpdateSend(worker, 1);
            cluster.UpdateWait(worker, 1, _ =>
            {
                steps++;
                cluster.After(TimeSpan.FromMilliseconds(1), () => Step(worker));
            });
        }
    }

    /// <summary>A worker with a peer that answers as late as the test says.</summary>
    private sealed class Scene(TimeSpan timeout) : IDisposable
    {
        private readonly VirtualMesh _mesh =
            VirtualMesh.Published([[0], [0]], new() { Method = "ad-psgd", Timeout = timeout }, new() { Latency = 0.005 });

        /// <summary>The time from a question to the answer, in seconds. The shortest is that of the network, 10 ms.</summary>
        public double Latency { get; set; } = 0.01;

        /// <summary>The duration of the last exchange, in seconds.</summary>
        public double Waited { get; private set; }

        public PeerStatus Peer => _mesh.Workers[0].Peers.Single();

        /// <summary>Runs a step until its exchange has ended, as soon as the peer may be asked.</summary>
        public UpdateResult Step()
        {
            VirtualCluster cluster = _mesh.Cluster;
            do
                cluster.Run(TimeSpan.FromMilliseconds(100));
            while (Peer.State == PeerState.BackingOff || cluster.Host(1)!.IsFrozen);

            // The peer is suspended until it may answer.
            if (Latency > 0.01)
                cluster.Freeze(1, true);
            if (double.IsFinite(Latency))
                cluster.After(TimeSpan.FromSeconds(Latency - 0.005), () => cluster.Freeze(1, false));
            _mesh.Workers[0].UpdateSend([0], 1);
            Waited = _mesh.RunUntil(() => Inside.IsIdle(_mesh.Workers[0])).TotalSeconds;
            return _mesh.Workers[0].UpdateWait([0], 1);
        }

        public void Dispose() => _mesh.Dispose();
    }
}
