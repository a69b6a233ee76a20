using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.Sparse;

/// <summary>
/// Tests workers without a plan that begin to train before they are connected. Each has a weight that settles in its first steps, so no
/// later update makes up for one that a peer has missed.
/// </summary>
public class FirstUpdatesTests
{
    private static readonly TimeSpan StepTime = TimeSpan.FromMilliseconds(20), Length = 1000 * StepTime;

    [Theory]
    [Slow]
    [InlineData(2, false)]
    [InlineData(3, false)]
    [InlineData(3, true)]
    [InlineData(5, true)]
    public void Every_worker_gets_the_weights_that_settled_before_it_was_connected(int workers, bool isBehindNat)
    {
        Assert.All(Enumerable.Range(0, 60), seed =>
        {
            // Beyond about eight steps, a ping lets a copy overtake the first packets of a third worker; see docs/concepts/reliability.md.
            var network = new VirtualNetworkSettings { Latency = Pings.Draw(seed) / 4 };
            var cluster = new VirtualCluster(Options(workers), seed, network) { IsDropped = (_, to) => isBehindNat && to != 0 };

            Trained[] all = Train(cluster, weights: workers + 1, maxDelay: 200);

            Assert.All(all.SelectMany(worker => worker.Weights[..workers]), weight => Assert.InRange(weight, 0.9, 1.1));
        });
    }

    [Theory]
    [InlineData(5, 1)]
    [InlineData(2000, 0)]
    public void One_of_two_workers_copies_unless_that_takes_more_steps_than_it_has_missed(int stepsPerCopy, int copies)
    {
        const int bytesPerStep = 200;
        var network = new VirtualNetworkSettings { BytesPerSecond = bytesPerStep / StepTime.TotalSeconds };
        var cluster = new VirtualCluster(Options(2), seed: 1, network);
        cluster.IsBehindFirewall = _ => cluster.Now < 20 * StepTime;

        Trained[] all = Train(cluster, weights: stepsPerCopy * bytesPerStep / sizeof(float), maxDelay: 0);

        Assert.Equal(copies, all.Sum(worker => worker.Copies));
    }

    private static DpwaOptions Options(int workers) => new DpwaOptions { Method = GossipMethods.Sparse }.Workers(workers);

    /// <summary>Starts each worker after a random number of steps, and runs all to the end.</summary>
    private static Trained[] Train(VirtualCluster cluster, int weights, int maxDelay)
    {
        var all = new Trained[cluster.Count];
        for (int rank = 0; rank < all.Length; rank++)
            cluster.Events.Watch(TrainAsync(rank));
        cluster.Run(2 * Length);
        return all;

        async ValueTask TrainAsync(int rank)
        {
            await cluster.Events.Until(cluster.Random.NextDouble() * cluster.Random.Next(maxDelay) * StepTime);
            var model = new VirtualModel(ParameterLayout.Flat(weights));
            await using DpwaConnection dpwa = cluster.Connect(rank, model);
            while (!dpwa.Worker.BeginStep(1, TimeSpan.Zero))
                await cluster.Events.Until(cluster.Now + StepTime / 4);

            int copies = 0;
            while (cluster.Now < Length)
            {
                dpwa.UpdateSend(1);
                await cluster.Events.Until(cluster.Now + StepTime);
                model.Values()[rank] += 0.1f * (1 - model.Values()[rank]);
                model.Values()[^1] += 0.1f * (cluster.Random.NextSingle() - 0.5f);
                if (await dpwa.UpdateWaitAsync(1) is { Factor: 1 })
                    copies++;
            }

            all[rank] = new([.. model.Values()], copies);
        }
    }

    private sealed record Trained(float[] Weights, int Copies);
}
