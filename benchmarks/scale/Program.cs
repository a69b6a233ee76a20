// Measures the time and the memory that the simulator needs for 20 steps of many workers, which start from different models.
// It also prints a hash of all deliveries and of the final models. A refactoring that changes no behavior keeps that hash.
//
//   dotnet run -c Release --project benchmarks/scale -- 10000 ad-psgd 1
using System.Diagnostics;
using Dpwa;
using Dpwa.Simulation;
using Dpwa.Simulation.Comparisons;
using Dpwa.Simulation.Machines;

if (args is not [_, var method, _, .. [] or ["--unreliable"]]
    || !int.TryParse(args[0], out int workers)
    || !int.TryParse(args[2], out int seed))
{
    Console.Error.WriteLine("Usage: Scale WORKERS METHOD SEED [--unreliable]");
    return 2;
}

var unreliable = new VirtualNetworkSettings
{
    FailureRate = 0.05,
    Latency = Distribution.LogNormal(0.001, 0.5),
    BytesPerSecond = Distribution.LogNormal(125_000, 0.5),
};
var settings = new TrainingSettings
{
    Options = new() { Method = method },
    StepTime = TimeSpan.FromSeconds(1),
    Jitter = 0,
    Network = args.Contains("--unreliable") ? unreliable : new(),
    Seed = seed,
};
var layout = ParameterLayout.Flat(16);
IParameterSet[] models = [.. Enumerable.Range(0, workers).Select(RandomModel)];
double initialDistance = Models.ConsensusDistance(models);

var watch = Stopwatch.StartNew();
var simulation = new TrainingSimulation(settings, [.. models.Select(model => new VirtualTrainer(model, step: () => 1))]);
simulation.Advance(20);

using var process = Process.GetCurrentProcess();
Console.WriteLine($"{workers:N0} workers: {watch.Elapsed.TotalSeconds:0.0} s, {process.PeakWorkingSet64 / 1e6:N0} MB");
Console.WriteLine($"consensus distance: from {initialDistance:G3} to {Models.ConsensusDistance(models):G3}");
Console.WriteLine($"trace hash: {simulation.Cluster!.TraceHash:x16}");
return 0;

VirtualModel RandomModel(int rank)
{
    var model = new VirtualModel(layout);
    var random = new NormalStream(0, rank);
    foreach (ref float value in model.Values())
        value = (float)random.NextNormal();
    return model;
}
