using Dpwa.Methods.AdPsgd;
using Dpwa.Simulation;
using Dpwa.Simulation.Machines;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Tests the shared state in gossip averaging.</summary>
public sealed class GossipTests
{
    /// <summary>
    /// Workers with different speeds take random training steps. None of these steps may be lost or count twice in the
    /// sum of all models.
    /// </summary>
    [Theory]
    [InlineData(2, 0.2)]
    [InlineData(5, 1)]
    [InlineData(8, 30)]
    [InlineData(8, 100)]
    public void Gossip_conserves_the_sum_of_updates(int workers, double latency)
    {
        for (int seed = 1; seed <= 20; seed++)
        {
            var random = new Random(seed);
            var cluster = new VirtualCluster(
                GossipMethods.Options("ad-psgd") with
                {
                    Workers = [.. Enumerable.Range(0, workers).Select(i => new WorkerAddress($"w{i}", "virtual", 1 + i))],
                    Timeout = TimeSpan.FromSeconds(60),
                    Bootstrap = BootstrapSource.None,
                },
                ParameterLayout.Flat(5),
                seed,
                new VirtualNetworkSettings { Latency = Distribution.LogNormal(latency / 1e3, 0.5) });

            // Far from 0, because a model that is suddenly far away for its size would be rejected.
            const float start = 50;
            double learnt = workers * start;
            int averaged = 0;
            for (int worker = 0; worker < workers; worker++)
            {
                cluster.Model(worker).Values().Fill(start);
                Step(worker, 100);
            }

            cluster.Run(TimeSpan.FromHours(1));
            for (int worker = 0; worker < workers; worker++)
                cluster.UpdateWait(worker, 1);
            cluster.Run(TimeSpan.FromMinutes(1));
            for (int worker = 0; worker < workers; worker++)
                ((AdPsgdMethod)cluster[worker].Worker.Model!.Method).ApplyRemoteUpdates();
            Assert.Equal(learnt, Enumerable.Range(0, workers).Sum(i => (double)cluster.Model(i).Values()[0]), 0.001);
            Assert.True(averaged > 50, $"{averaged}");
            Assert.All(Enumerable.Range(0, workers), i => Assert.False(cluster[i].Worker.Model!.Parts.Replica.Newest!.IsLeased));

            void Step(int worker, int left)
            {
                if (left == 0)
                    return;
                Train(worker);
                cluster.UpdateSend(worker, 1);
                cluster.After(TimeSpan.FromMilliseconds(random.Next(1, 100) * (worker + 1)), () =>
                {
                    Train(worker);
                    cluster.UpdateWait(worker, 1, result =>
                    {
                        averaged += result.Outcome == UpdateOutcome.Averaged ? 1 : 0;
                        cluster.After(TimeSpan.FromMilliseconds(random.Next(1, 50)), () => Step(worker, left - 1));
                    });
                });
            }

            void Train(int worker)
            {
                float what = random.Next(-8, 9) / 8f;
                learnt += what;
                foreach (ref float value in cluster.Model(worker).Values())
                    value += what;
            }
        }
    }
}
