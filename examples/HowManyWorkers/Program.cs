// Estimates the speedup from additional workers, with all-reduce and with gossip averaging. All workers
// are simulated in one process, in virtual time. One of them is a straggler, five times slower than the others.
//
// Up to 8 workers and synthetic images:
//   dotnet run -c Release --project examples/HowManyWorkers
//
// Up to 4 workers, and MNIST or CIFAR-10:
//   dotnet run -c Release --project examples/HowManyWorkers -- 4 DIRECTORY
using Dpwa;
using Dpwa.Examples.Vision.Data;
using Dpwa.Examples.Vision.Models;
using Dpwa.Examples.Vision.Training;
using Dpwa.Simulation;
using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

int most = args.Length > 0 ? int.Parse(args[0]) : 8;
var data = DataSet.Load(args.Length > 1 ? args[1] : null);
var test = new ImageBatches(data.Test.Take(1000), batchSize: 250);

for (int workers = 1; workers <= most; workers *= 2)
{
    foreach ((string method, DpwaOptions? options) in new[] { ("all-reduce", null), ("gossip", new DpwaOptions()) })
    {
        LeNet[] nets = [.. Enumerable.Range(0, workers).Select(_ => NewNet())];
        var settings = new TrainingSettings { Options = options, Speeds = workers > 1 ? [0.2] : [] };
        var simulation = new TrainingSimulation(settings, [.. nets.Select((net, i) => Trainer(net, new DataShard(i, workers)))]);
        int? steps = simulation.StepsUntil(() => Evaluation.Accuracy(nets[^1], test) >= 0.9, every: 10, maxSteps: 500);
        Console.WriteLine(
            $"{workers} workers, {method,-10}: {(steps is null ? "did not reach" : "reached")} 90 % accuracy "
                + $"after {simulation.Steps} steps, {simulation.Time.TotalSeconds:0} s");
    }
}

// All workers start from the same parameters.
LeNet NewNet()
{
    random.manual_seed(1);
    return new LeNet(data.Shape.Channels, data.Shape.Width);
}

VirtualTrainer Trainer(LeNet net, DataShard shard)
{
    SGD optimizer = optim.SGD(net.parameters(), learningRate: 0.01, momentum: 0.9);
    var own = ShardedSampler.ByIndex(shard, data.Train.Count);
    IEnumerator<ImageBatch> batches = Enumerable
        .Range(0, int.MaxValue)
        .SelectMany(epoch => new ImageBatches(data.Train, batchSize: 32).Augmented(own.Epoch(epoch), epoch))
        .GetEnumerator();
    return new VirtualTrainer(new ModuleParameterSet(net, new() { Optimizer = optimizer }), () =>
    {
        using DisposeScope scope = NewDisposeScope();
        batches.MoveNext();
        optimizer.zero_grad();
        Tensor loss = nn.functional.cross_entropy(net.forward(batches.Current.Images), batches.Current.Labels);
        loss.backward();
        optimizer.step();
        return loss.item<float>();
    });
}
