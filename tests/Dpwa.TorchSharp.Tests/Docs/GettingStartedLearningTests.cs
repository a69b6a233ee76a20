using Dpwa.Simulation.Machines;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Docs;

/// <summary>Runs the training of the .NET quick start in virtual time. Not in parallel, because it seeds torch.</summary>
[Collection(nameof(RandomStateTests))]
public sealed class GettingStartedLearningTests
{
    [Fact]
    [Slow]
    public void Three_workers_end_with_one_model_that_is_ahead_of_one_worker_alone()
    {
        using DisposeScope all = NewDisposeScope();
        var cluster = new VirtualCluster(new() { Workers = [new("w1", "pc", 1), new("w2", "pc", 2), new("w3", "pc", 3)] }, seed: 1);
        Worker[] workers = [.. Enumerable.Range(0, 3).Select(index => Worker.Start(cluster, index))];
        Tensor points = randn(60000, 200), labels = points.sum(1).gt(0).to(int64);
        for (int step = 0; step < 3000; step++)
        {
            foreach ((Sequential net, SGD optimizer, DpwaTorchAdapter dpwa, int[] samples) in workers)
            {
                using DisposeScope scope = NewDisposeScope();
                dpwa.UpdateSend(0);
                cluster.Run(TimeSpan.FromMilliseconds(3));
                Tensor rows = tensor(samples[(4 * step)..(4 * step + 4)], int64);
                optimizer.zero_grad();
                nn.functional.cross_entropy(net.forward(points[rows]), labels[rows]).backward();
                optimizer.step();
                dpwa.UpdateWait(0);
            }
        }

        foreach (Worker worker in workers)
            cluster.Events.At(cluster.Now, EventPhase.Network, () => Assert.Equal(2, worker.Dpwa.FinalMerge(0).Merged));
        cluster.Run(TimeSpan.FromSeconds(1));

        // One worker alone stays below 94 % accuracy (GettingStartedTests).
        float[] right = [.. workers.Select(w => w.Net.forward(points).argmax(1).eq(labels).to(float32).mean().item<float>())];
        Assert.InRange(Assert.Single(right.Distinct()), 0.945, 1);
        Array.ForEach(workers, worker => worker.Dpwa.Dispose());
    }

    private sealed record Worker(Sequential Net, SGD Optimizer, DpwaTorchAdapter Dpwa, int[] Samples)
    {
        public static Worker Start(VirtualCluster cluster, int index)
        {
            _ = random.manual_seed(1);
            Sequential net = nn.Sequential(nn.Linear(200, 64), nn.ReLU(), nn.Linear(64, 2));
            SGD optimizer = optim.SGD(net.parameters(), 0.1);
            var dpwa = new DpwaTorchAdapter(net, [optimizer], null, set => cluster.Connect(index, set));
            return new(net, optimizer, dpwa, [.. Enumerable.Range(20000 * index, 20000)]);
        }
    }
}
