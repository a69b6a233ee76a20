using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Transport.Rpc;

/// <summary>
/// Tests a firewall between the workers that forgets idle connections and silently drops their packets.
/// </summary>
public class DroppedIdleConnectionTests
{
    private const int Workers = 3;

    [Theory]
    [ClassData<EveryMethod>]
    public void Every_exchange_succeeds_and_no_peer_is_blamed(string method)
    {
        DpwaOptions options = GossipMethods.Options(method) with
        {
            ExchangeEvery = 1,
            FetchProbability = 1,
            Workers = [.. Enumerable.Range(0, Workers).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
            Seed = 1,
        };
        var cluster = new VirtualCluster(options, ParameterLayout.Flat(300), seed: 1)
        {
            Faults = _ => new() { ForgottenAfter = TimeSpan.FromSeconds(5) },
        };
        int averaged = 0;
        const int steps = 30;
        for (int step = 0; step < steps; step++)
        {
            for (int i = 0; i < Workers; i++)
                cluster.UpdateSend(i, 1);
            cluster.Run(TimeSpan.FromSeconds(10));
            for (int i = 0; i < Workers; i++)
                averaged += cluster.UpdateWait(i, 1).Outcome == UpdateOutcome.Averaged ? 1 : 0;
        }

        // One failure is normal, because no worker has published when the first one sends its request.
        Assert.All(Enumerable.Range(0, Workers).SelectMany(i => cluster[i].Worker.Endpoint.Peers.Statuses(cluster.Now)), peer =>
            Assert.True(peer.LastFailure is Dpwa.FailureKind.None && peer.Failures <= 1, $"{peer.Failures}: {peer.LastError}"));

        // This model is one block, which sparse gossip visits in every eighth step, and GoSGD in every second.
        Assert.InRange(averaged, Workers * steps / (method switch { "sparse" => 8, "gosgd" => 4, _ => 2 }), Workers * steps);
    }

    [Fact]
    public void An_idle_connection_that_has_gone_silent_is_replaced_within_the_exchange()
    {
        using var mesh = VirtualMesh.Published([[1], [1]]);
        mesh.Cluster.Faults = _ => new() { ForgottenAfter = TimeSpan.FromSeconds(5) };
        DpwaConnection worker = mesh.Workers[0];
        for (int step = 0; step < 3; step++)
        {
            worker.UpdateSend([1], 1);
            mesh.Cluster.Run(TimeSpan.FromSeconds(10));
            Assert.Equal((UpdateOutcome.Averaged, 0), (worker.UpdateWait([1], 1).Outcome, worker.Peers[0].Failures));
        }
    }
}
