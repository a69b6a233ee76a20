using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Tests workers that know one address at first, and learn the others by gossip.</summary>
public sealed class DiscoveryTests : IDisposable
{
    private readonly RecordingLogs _logs = new();

    [Fact]
    public void Two_hundred_workers_that_each_know_one_address_all_take_part_within_three_rounds()
    {
        using VirtualMesh mesh = Joined(200);
        float[][] models = Models(mesh);

        Step(mesh, mesh.Workers, models, rounds: 3);

        Assert.All(mesh.Workers, worker => Assert.Contains(worker.Peers, peer => peer.Exchanges > 0));
        Assert.All(mesh.Workers, worker => Assert.DoesNotContain(worker.Peers, peer => peer.Endpoint.Length == 0));
        Assert.Equal(Enumerable.Range(0, 200), mesh.Workers.Select(worker => worker.Rank));
        Assert.Equal(_logs.Of(nameof(LogMessages.DifferentInitialWeights)), _logs.Warnings);
    }

    /// <summary>All ask at the same moment, so the first ones to get an answer hear of nobody.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Discovery_completes_even_if_the_seed_worker_dies_after_first_contact(bool silently)
    {
        using VirtualMesh mesh = Joined(200);
        mesh.RunUntil(() => mesh.Workers[0].Peers[^1].Endpoint.Length > 0 && mesh.Workers[0].Peers.All(peer => peer.Endpoint.Length > 0));
        mesh.Cluster.Run(TimeSpan.FromMilliseconds(5));
        Assert.Contains(mesh.Workers, worker => worker.Peers.Count(peer => peer.Endpoint.Length > 0) == 1);
        mesh.Cluster.Kill(0, silently);
        DpwaConnection[] others = mesh.Workers[1..];
        float[][] models = Models(mesh)[1..];

        Step(mesh, others, models, rounds: 8);

        Assert.All(others, worker => Assert.Contains(worker.Peers, peer => peer.Exchanges > 0));
        Assert.All(others, worker => Assert.DoesNotContain(worker.Peers, peer => peer.Endpoint.Length == 0));

        // One cluster, not several: the models, which were 1 to 199, approach their mean.
        Step(mesh, others, models, rounds: 25);
        Assert.All(models, model => Assert.InRange(model[0], 90, 110));
    }

    [Fact]
    public void Workers_behind_NAT_average_through_the_reachable_one_without_a_failure_or_a_warning()
    {
        using VirtualMesh mesh = Joined(4, isDropped: (_, to) => to != 0);
        float[][] models = Models(mesh);

        Step(mesh, mesh.Workers, models, rounds: 60);

        Assert.All(models, model => Assert.Equal(1.5f, model[0], 0.01f));
        Assert.All(mesh.Workers, worker => Assert.Equal(0, worker.Status.Failed + worker.Peers.Sum(peer => peer.Failures)));
        Assert.Equal(FailureKind.NoRoute, mesh.Workers[1].Peers.Single(peer => peer.Name == "w3").LastFailure);
        Assert.All(mesh.Together([0, 1, 2, 3], i => mesh.Workers[i].FinalMerge(models[i], 1)), result => Assert.Empty(result.Missing));
        Assert.Equal(_logs.Of(nameof(LogMessages.DifferentInitialWeights)), _logs.Warnings);
    }

    /// <summary>The worker behind the router takes no steps, as in a long evaluation, and nobody else can open the connection.</summary>
    [Fact]
    public void A_disconnected_worker_keeps_reconnecting()
    {
        using VirtualMesh mesh = Joined(2, isDropped: (_, to) => to != 0);
        mesh.Cluster.Run(TimeSpan.FromSeconds(1));
        mesh.Cluster.Kill(0);
        mesh.Cluster.Run(TimeSpan.FromMinutes(5));

        DpwaConnection first = mesh.Connect(0, options: Knowing(mesh, 0));

        Assert.InRange(mesh.RunUntil(() => first.Peers[0].Endpoint.Length > 0), TimeSpan.Zero, TimeSpan.FromSeconds(3));
    }

    [Fact]
    public void A_late_worker_behind_NAT_copies_the_model_before_its_first_step()
    {
        using VirtualMesh mesh = Joined(6, isDropped: (_, to) => to != 0);
        float[][] models = Models(mesh);
        Step(mesh, mesh.Workers, models, rounds: 30);
        mesh.Cluster.Kill(5);

        // It remembers all addresses, of which only one works.
        DpwaConnection restarted = mesh.Connect(5, options: mesh.Options);
        BootstrapResult result = restarted.Bootstrap([0f]);

        Assert.Equal("w1", result.Peer);
        Assert.InRange(result.Waited, TimeSpan.Zero, TimeSpan.FromMilliseconds(200));
    }

    [Fact]
    public void A_worker_that_finds_no_peers_logs_it_once()
    {
        using var mesh = new VirtualMesh(3, new() { Discovery = new() { Gossip = 3 }, LoggerFactory = _logs });
        mesh.Connect(1, options: Knowing(mesh, 1));

        mesh.Cluster.Run(TimeSpan.FromMinutes(2));

        LogEntry warning = Assert.Single(_logs.Warnings).AssertIs(nameof(LogMessages.DiscoveryFailed), ("Source", "gossip"));
        Assert.Contains("w1 at virtual:1 cannot be reached", warning["Why"]);
    }

    public void Dispose() => _logs.Dispose();

    private static DpwaOptions Knowing(VirtualMesh mesh, int worker) =>
        mesh.Options with { Workers = [.. new[] { 0, worker }.Distinct().Select(index => mesh.Options.Workers[index])] };

    private static float[][] Models(VirtualMesh mesh) => [.. mesh.Workers.Select((_, worker) => new float[] { worker })];

    /// <summary>Runs steps one after the other. In exact lockstep, the same worker would always reach a busy peer first.</summary>
    private static void Step(VirtualMesh mesh, DpwaConnection[] workers, float[][] models, int rounds)
    {
        for (int round = 0; round < rounds; round++)
        {
            foreach ((DpwaConnection worker, float[] model) in workers.Zip(models))
            {
                worker.UpdateWait(model, 1);
                worker.UpdateSend(model, 1);
                mesh.Cluster.Run(VirtualMesh.Batch / workers.Length);
            }
        }
    }

    /// <summary>Starts workers that know only the first one. Their models differ on purpose, so no policy may react to that.</summary>
    private VirtualMesh Joined(int workers, Func<int, int, bool>? isDropped = null)
    {
        var options = new DpwaOptions
        {
            Method = "ad-psgd",
            Discovery = new() { Gossip = workers },
            Policies = new() { OutlierFilter = false },
            Bootstrap = BootstrapSource.None,
            LoggerFactory = _logs,
        };
        var mesh = new VirtualMesh(workers, options);
        mesh.Cluster.IsDropped = isDropped;
        for (int worker = 0; worker < workers; worker++)
            mesh.Connect(worker, options: Knowing(mesh, worker));
        return mesh;
    }
}
