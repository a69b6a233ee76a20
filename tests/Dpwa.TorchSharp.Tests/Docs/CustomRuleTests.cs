using Dpwa.Simulation;
using Dpwa.Simulation.Machines;

namespace Dpwa.TorchSharp.Tests.Docs;

/// <summary>Tests the ring of docs/concepts/methods.md with connections and in a simulated training.</summary>
public class CustomRuleTests
{
    private static readonly string[] Names = ["w1", "w2", "w3"];

    [Fact]
    public void In_a_ring_each_worker_asks_the_next_one()
    {
        DpwaOptions options = GossipMethods.Options("dpwa") with
        {
            Workers = [.. Names.Select(name => new WorkerAddress(name, name, 1))],
            Rule = new Snippets.Ring(),
        };
        var cluster = new VirtualCluster(options, seed: 1);
        DpwaConnection[] workers = [.. Names.Select((_, index) => cluster.Connect(index))];
        var peers = new List<string>[] { [], [], [] };
        float[][] models = [[0], [1], [2]];
        for (int step = 0; step < 10; step++)
        {
            for (int i = 0; i < workers.Length; i++)
                workers[i].UpdateSend(models[i], 1);
            for (int i = 0; i < workers.Length; i++)
            {
                UpdateResult result = workers[i].UpdateWait(models[i], 1);
                if (result.Outcome == UpdateOutcome.Averaged)
                    peers[i].Add(result.Peer!);
            }
        }

        Assert.Equal(["w2", "w3", "w1"], peers.Select(seen => seen.Distinct().Single()));
        foreach (DpwaConnection worker in workers)
            worker.Dispose();
    }

    [Fact]
    public void A_ring_works_in_a_simulation()
    {
        Value[] models = [new(0), new(1), new(5)];
        var settings = new TrainingSettings { Options = GossipMethods.Options("ad-psgd") with { Rule = new Snippets.Ring() } };
        var simulation = new TrainingSimulation(settings, [.. models.Select(model => new VirtualTrainer(model, () => 1))]);
        simulation.Advance(50);
        Assert.All(models, model => Assert.Equal(2, model.Number, 0.01f));
    }

    /// <summary>A model with one parameter.</summary>
    private sealed class Value(float number) : IParameterSet
    {
        private readonly byte[] _memory = BitConverter.GetBytes(number);

        public ParameterLayout Layout { get; } = new([new("x", [1], ElementType.Float32, TensorRole.Parameter)]);

        public float Number => BitConverter.ToSingle(_memory);

        public Span<byte> Segment(int index) => _memory;
    }
}
