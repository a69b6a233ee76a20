// A gossip method of your own, in the simulator and on real workers. This is the program of docs/tutorials/your-own-method.md.
//
//   dotnet run -c Release --project examples/ElasticGossip -- simulate
//   dpwa run --workers 2 -- dotnet run -c Release --no-build --project examples/ElasticGossip -- train
using Dpwa.Examples;
using Dpwa.Simulation;
using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

set_num_threads(1);
random.manual_seed(0);
Tensor inputs = randn(52_000, 32), targets = inputs.matmul(randn(32, 10)).argmax(1);

if (args is ["train"])
{
    (Sequential model, SGD optimizer) = CreateModel();
    using IterableDataLoader loader = utils.data.DataLoader(utils.data.TensorDataset(arange(50_000)), 8, shuffle: true);
    var options = new DpwaTrainingOptions { Configure = dpwa => dpwa with { CustomMethod = () => new ElasticGossip() } };
    using var training = DpwaTraining.Join(model, optimizer, loader, epochs: 1, options: options);
    foreach (IList<Tensor> batch in training.Loader)
        training.Step(Backward(model, batch[0]));
    training.Finish().Save("model.dat", path => model.save(path));
    Console.WriteLine($"Test loss: {TestLoss(model):0.000}");
}
else
{
    var comparison = new MethodComparison
    {
        Workers = 4,
        Duration = TimeSpan.FromSeconds(60),
        Settings = new() { Speeds = [0.5], Network = new() { BytesPerSecond = 250_000 } },
        Outages = [new(Rank: 3, From: TimeSpan.FromSeconds(20), To: TimeSpan.FromSeconds(30))],
    };
    IReadOnlyList<LearningCurve> curves = comparison.Run(
        CreateTrainer, new(() => new ElasticGossip()), new(() => new NoGossip()), "sparse", "all-reduce", "alone");
    Console.WriteLine(string.Join('\n', curves));
    File.WriteAllText("curves.csv", LearningCurve.ToCsv(curves));
}

VirtualTrainer CreateTrainer(SimulatedWorker worker)
{
    (Sequential model, SGD optimizer) = CreateModel();
    var generator = new Generator((ulong)worker.Rank);
    return new(new ModuleParameterSet(model), Step) { Evaluate = () => TestLoss(model) };

    double Step()
    {
        using Tensor batch = randint(50_000, [8], generator: generator);
        double loss = Backward(model, batch);
        optimizer.step();
        return loss;
    }
}

(Sequential, SGD) CreateModel()
{
    Sequential model = nn.Sequential(nn.Linear(32, 256), nn.ReLU(), nn.Linear(256, 10));
    return (model, optim.SGD(model.parameters(), learningRate: 0.1));
}

double Backward(Sequential model, Tensor batch)
{
    using DisposeScope scope = NewDisposeScope();
    model.zero_grad();
    Tensor loss = nn.functional.cross_entropy(model.forward(inputs[batch]), targets[batch]);
    loss.backward();
    return loss.item<float>();
}

double TestLoss(Sequential model)
{
    using DisposeScope scope = NewDisposeScope();
    return nn.functional.cross_entropy(model.forward(inputs[50_000..]), targets[50_000..]).item<float>();
}
