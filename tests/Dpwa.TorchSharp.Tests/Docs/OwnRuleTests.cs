using System.Net;
using Dpwa.Simulation.Training;

namespace Dpwa.TorchSharp.Tests.Docs;

/// <summary>Tests the ring of docs/methods.md between real workers and in a simulation.</summary>
public class OwnRuleTests
{
    private static readonly string[] Names = ["w1", "w2", "w3"];

    [Fact(Timeout = 60_000)]
    public async Task A_ring_works_over_sockets()
    {
        DpwaOptions options = GossipMethods.Options("dpwa") with
        {
            Nodes = [.. Names.Select(name => new DpwaNode(name, "127.0.0.1", 0))],
            Rule = new Snippets.Ring(),
        };
        DpwaConnection[] workers = [.. Names.Select(name => new DpwaConnection(name, options))];
        var peers = new List<string>[] { [], [], [] };
        foreach (DpwaConnection worker in workers)
        {
            foreach ((string name, DpwaConnection other) in Names.Zip(workers).Where(pair => pair.Second != worker))
                worker.AddPeer(new(name, "127.0.0.1", ((IPEndPoint)other.ListenEndPoint).Port));
        }

        float[][] models = [[0], [1], [2]];
        while (peers.Any(seen => seen.Count < 5))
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
            await worker.DisposeAsync();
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

        public void Load()
        {
        }

        public void Store()
        {
        }
    }
}
