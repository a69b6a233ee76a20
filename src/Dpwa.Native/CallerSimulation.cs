using Dpwa.Configuration;
using Dpwa.Simulation;
using Dpwa.Tensors.Selection;
using Dpwa.Training;

namespace Dpwa.Native;

/// <summary>A <see cref="MethodComparison"/> of one method, whose trainers the C caller implements with a callback.</summary>
internal sealed unsafe class CallerSimulation(NativeSimulation* simulation)
{
    private long _methods;

    public LearningCurve Run()
    {
        DpwaOptions options = Texts.Read(simulation->Config) is { } yaml
            ? ConfigurationReader.Parse(yaml, file: null, [new("w1", "virtual", 1)]) with { Workers = [] }
            : new();
        var network = new VirtualNetworkSettings
        {
            Latency = simulation->Latency,
            BytesPerSecond = simulation->BytesPerSecond > 0 ? (Distribution)simulation->BytesPerSecond : null,
            MessageLoss = simulation->MessageLoss,
        };
        var comparison = new MethodComparison
        {
            Workers = simulation->Workers,
            Duration = TimeSpan.FromSeconds(simulation->Duration),
            Points = simulation->Points,
            Outages = [.. new ReadOnlySpan<NativeOutage>(simulation->Outages, simulation->OutageCount).ToArray().Select(one => one.Read())],
            Settings = new()
            {
                Options = options with { LoggerFactory = CallerLog.Instance },
                StepTime = TimeSpan.FromSeconds(simulation->StepTime),
                Speeds = [.. new ReadOnlySpan<double>(simulation->Speeds, simulation->SpeedCount)],
                Gpu = simulation->Gpu != 0,
                Network = network,
                Seed = simulation->Seed,
            },
        };
        string name = Texts.Read(simulation->Method) ?? "";
        return comparison.Run(CreateTrainer, simulation->CustomMethod is null ? new SimulatedMethod(name) : new(CreateMethod, name))[0];
    }

    private CallerMethod CreateMethod() => new(simulation->CustomMethod, _methods++);

    private VirtualTrainer CreateTrainer(SimulatedWorker worker)
    {
        Ask(TrainerTask.Create, worker);
        ListedTensor[] tensors = NativeTensor.ReadAll(simulation->Tensors, simulation->Count);
        var memory = new CallerMemory(TensorSelection.Of(tensors, include: [], exclude: [], includesFrozen: true));
        memory.Use(simulation->Memory, simulation->Count);
        OptimizerKind optimizer = simulation->Optimizer;
        int ranks = Math.Max(1, simulation->DdpRanks);
        long ownDataSize = Math.Max(0, simulation->OwnDataSize);
        Slope? slope = simulation->Slope.Read();
        return new(memory, Train) { Evaluate = () => Ask(TrainerTask.Evaluate, worker) };

        double Train()
        {
            simulation->Scale = worker.Scale(optimizer, ranks, ownDataSize, slope);
            double loss = Ask(TrainerTask.Train, worker);
            slope = simulation->Slope.Read();
            return loss;
        }
    }

    private double Ask(TrainerTask task, SimulatedWorker worker)
    {
        simulation->Task = task;
        simulation->Rank = worker.Rank;
        simulation->WorldSize = worker.WorldSize;
        simulation->Progress = worker.Progress;
        simulation->Value = double.NaN;
        simulation->Answer = CallerAnswer.None;
        simulation->Call(simulation);
        return simulation->Answer == CallerAnswer.Done
            ? simulation->Value
            : throw new InvalidOperationException("The simulation's callback has failed.");
    }
}
