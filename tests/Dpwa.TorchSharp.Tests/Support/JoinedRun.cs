using Dpwa.Simulation.Machines;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.TorchSharp.Binding;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Support;

/// <summary>The samples, steps, logs and checkpoints that a program has recorded.</summary>
internal sealed class Observations
{
    public List<long> Samples { get; } = [];

    /// <summary>The sizes of the batches in each loop over a worker's loader.</summary>
    public List<List<int>> Passes { get; } = [];

    /// <summary>The epoch and the learning rate of each step.</summary>
    public List<(int Epoch, double Progress, double Rate)> Steps { get; } = [];

    /// <summary>The epochs after which a checkpoint was written.</summary>
    public List<int> Checkpoints { get; } = [];

    public List<(long Step, double Loss)> Logs { get; } = [];

    public List<(RunSummary Summary, float[] Weights, string? Saved)> Ends { get; } = [];
}

/// <summary>One ordinary training program, alone without Dpwa, or on several workers in virtual time.</summary>
internal sealed class JoinedRun(int workers) : IDisposable
{
    public const int Samples = 1920, Batch = 8, Epochs = 4, LogEvery = 40;
    public const double Rate = 0.05;

    private static readonly TimeSpan StepTime = TimeSpan.FromMilliseconds(100);

    private readonly DpwaOptions _options =
        new() { Workers = [.. Enumerable.Range(1, workers).Select(i => new WorkerAddress($"w{i}", $"w{i}", 1))] };
    private readonly TemporaryFolder _folder = new();
    private readonly Stack<IDisposable> _owned = [];
    private readonly List<(DpwaTraining Training, Sequential Net)> _finished = [];
    private int _running;

    public VirtualCluster Cluster => field ??= new(_options, seed: 1);

    public RecordingLogs Logs { get; } = new();

    public Observations Seen { get; } = new();

    public string Data { get; init; } = "indexed";

    public Func<OptimizerHelper, optim.lr_scheduler.LRScheduler?> Scheduler { get; init; } = one => optim.lr_scheduler.StepLR(one, 1, 0.5);

    public Func<IEnumerable<Parameter>, OptimizerHelper> Optimizer { get; init; } = weights => optim.SGD(weights, Rate);

    public SchedulerInterval? Interval { get; init; } = SchedulerInterval.Epoch;

    public Func<double, double>? Schedule { get; init; }

    /// <summary>The decay of a moving average, or null for none.</summary>
    public double? Decay { get; init; }

    public List<Sequential> Averages { get; } = [];

    public Dictionary<int, ModuleParameterSet> Sets { get; } = [];

    public string Method { get; init; } = "auto";

    /// <summary>Whether the models are staged as on a GPU, whose transfers arrive 10 ms after each step.</summary>
    public bool IsOnGpu { get; init; }

    /// <summary>Runs after each epoch of a worker. It may call <see cref="OnItsOwnAsync"/>.</summary>
    public Func<DpwaTraining, Task> AfterEpoch { get; set; } = static _ => Task.CompletedTask;

    public int? DdpRanks { get; init; }

    /// <summary>Changes the model of a rank before it joins.</summary>
    public Action<int, nn.Module> Prepare { get; init; } = static (_, _) => { };

    /// <summary>Returns the sample that a rank has at an index.</summary>
    public Func<int, long, long> SampleAt { get; init; } = static (_, index) => index;

    /// <summary>Returns true for a batch on which the workers take no step.</summary>
    public Predicate<IReadOnlyList<long>> Skips { get; init; } = static _ => false;

    /// <summary>Trains without Dpwa. Its logs are numbered as those of the workers would be under DistributedDataParallel.</summary>
    public Observations Alone()
    {
        (Sequential net, OptimizerHelper optimizer, optim.lr_scheduler.LRScheduler? scheduler) = Create(rank: 0);
        var seen = new Observations();
        for (int epoch = 0; epoch < Epochs; epoch++)
        {
            foreach (long[] batch in LoaderOf(rank: 0))
            {
                double loss = Backward(net, optimizer, batch, seen, epoch, (double)seen.Steps.Count * Batch / Samples / Epochs);
                optimizer.step();
                if (Interval != SchedulerInterval.Epoch)
                    scheduler?.step();
                if (seen.Steps.Count % (LogEvery * workers) == 0)
                    seen.Logs.Add((seen.Steps.Count / workers, loss));
            }

            if (Interval == SchedulerInterval.Epoch)
                scheduler?.step();
            seen.Checkpoints.Add(epoch);
        }

        return seen;
    }

    /// <summary>Starts a worker after a number of usual steps.</summary>
    /// <param name="rank">Its rank.</param>
    /// <param name="slowdown">The duration of its steps, in usual steps.</param>
    /// <param name="after">The time of its start.</param>
    /// <param name="until">The time at which it is killed.</param>
    public void Start(int rank, double slowdown = 1, double after = 0, double? until = null)
    {
        _running++;
        After((after + rank / 7.0) * StepTime, () => Cluster.Events.Watch(TrainAsync(rank, slowdown, until * StepTime)));
    }

    public void After(TimeSpan time, Action action) => Cluster.Events.At(Cluster.Now + time, EventPhase.Network, action);

    public void Run()
    {
        while (_running > 0)
            Cluster.RunNext();

        // A worker that waits for the saver would run the simulation within the saver's own final merge.
        foreach ((DpwaTraining training, Sequential net) in _finished.OrderBy(worker => worker.Training.Rank))
        {
            string? saved = training.Finish().Save(_folder["model.dat"], path => net.save(path));
            Seen.Ends.Add((training.Finish().Summary, [.. net.parameters().SelectMany(one => one.data<float>().ToArray())], saved));
        }
    }

    /// <summary>Joins with a new model.</summary>
    public (DpwaTraining Training, IEnumerable<IReadOnlyList<long>> Loader, Sequential Net, OptimizerHelper Optimizer) Join(
        int rank, int accumulation = 1)
    {
        (Sequential net, OptimizerHelper optimizer, optim.lr_scheduler.LRScheduler? scheduler) = Create(rank);
        Averages.Add(Own(nn.Sequential(nn.Linear(4, 1))));
        var options = new DpwaTrainingOptions
        {
            Schedule = Schedule,
            MovingAverages = Decay is { } decay ? [new(net, Averages[^1], decay)] : [],
            Scheduler = scheduler,
            SchedulerInterval = Interval,
            Accumulation = accumulation,
            DdpRanks = DdpRanks,
            Tensors = IsOnGpu ? new() { SimulatedGpu = SimulatedGpu.InVirtualTime } : null,
            Connect = set =>
            {
                Sets[rank] = (ModuleParameterSet)set;
                DpwaOptions own = _options with { Method = Method, LoggerFactory = Logs, Bootstrap = BootstrapSource.First };
                return Cluster.Connect(rank, set, own);
            },
        };
        if (Data == "indexed")
        {
            DpwaTraining<long[]> indexed = Own(DpwaTraining.Join(net, optimizer, LoaderOf(rank), Epochs, options: options));
            return (indexed, indexed.Loader, net, optimizer);
        }

        if (Data is "batches" or "reader")
        {
            List<long[]> batches = [.. Stream(rank, 0, Samples).Chunk(Batch + 1)];
            IEnumerable<long[]> sequence = Data == "reader" ? batches.Where(_ => true) : batches;
            DpwaTraining<long[]> listed = Own(DpwaTraining.Join(net, optimizer, sequence, Epochs, options: options));
            return (listed, listed.Loader, net, optimizer);
        }

        IEnumerable<long>[] shards = Data == "shards"
            ? [Stream(rank, 0, 700), Stream(rank, 700, 800), Stream(rank, 800, Samples)]
            : [Stream(rank, 0, Samples)];
        DpwaTraining<IReadOnlyList<long>> streamed = Own(DpwaTraining.JoinStream(net, optimizer, shards, Batch, Epochs, options: options));
        return (streamed, streamed.Loader, net, optimizer);
    }

    public void Dispose()
    {
        while (_owned.TryPop(out IDisposable? owned))
            owned.Dispose();
        _folder.Dispose();
        Logs.Dispose();
    }

    private static double Backward(
        Sequential net, OptimizerHelper optimizer, IReadOnlyList<long> batch, Observations seen, int epoch, double progress)
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor inputs = (tensor(batch.ToArray(), float32).unsqueeze(1) * arange(1, 5, float32)).sin();
        Tensor loss = (net.forward(inputs) - inputs.sum(1, keepdim: true)).square().mean();
        optimizer.zero_grad();
        loss.backward();
        seen.Samples.AddRange(batch);
        seen.Steps.Add((epoch, progress, optimizer.ParamGroups.First().LearningRate));
        return loss.item<float>();
    }

    private async ValueTask TrainAsync(int rank, double slowdown, TimeSpan? until)
    {
        (DpwaTraining training, IEnumerable<IReadOnlyList<long>> loader, Sequential net, OptimizerHelper optimizer) = Join(rank);
        RunMetrics logged = training.Metrics;
        foreach (int epoch in training.Epochs)
        {
            List<int> sizes = [];
            Seen.Passes.Add(sizes);
            foreach (IReadOnlyList<long> batch in loader.Where(batch => !Skips(batch)))
            {
                sizes.Add(batch.Count);
                await Cluster.Events.Until(Cluster.Now + slowdown * StepTime);
                if (Cluster.Now > until)
                {
                    Cluster.Kill(rank);
                    _running--;
                    return;
                }

                await OnItsOwnAsync(
                    () => training.Step(Backward(net, optimizer, batch, Seen, epoch, training.Adapter.Connection.Progress!.Value)));
                if (IsOnGpu)
                    After(StepTime / 10, () => Sets[rank].Queue.TryReport());
                if (training.Every(LogEvery) is { } step && training.IsMain)
                    Seen.Logs.Add((step, training.Metrics.LossSince(logged)));
                logged = training.Every(LogEvery) is null ? logged : training.Metrics;
            }

            if (training.IsMain)
                Seen.Checkpoints.Add(epoch);
            await AfterEpoch(training);
        }

        _finished.Add((training, net));
        _running--;
    }

    /// <summary>The last step merges, which runs the simulation while it waits, so a step needs an event of its own.</summary>
    public Task OnItsOwnAsync(Action step)
    {
        var done = new TaskCompletionSource();
        After(TimeSpan.Zero, () =>
        {
            step();
            done.SetResult();
        });
        return done.Task;
    }

    private (Sequential, OptimizerHelper, optim.lr_scheduler.LRScheduler?) Create(int rank)
    {
        // Each rank starts from other weights, as in a program without a seed.
        using (no_grad())
        {
            Sequential net = Own(nn.Sequential(nn.Linear(4, 1)));
            net.parameters().ToList().ForEach(parameter => parameter.fill_(-1 - rank));
            Prepare(rank, net);
            OptimizerHelper optimizer = Own(Optimizer(net.parameters().Where(parameter => parameter.requires_grad)));
            return (net, optimizer, Scheduler(optimizer));
        }
    }

    private DataLoader<long, long[]> LoaderOf(int rank) => Own(
        new DataLoader<long, long[]>(new Numbers(index => SampleAt(rank, index)), Batch, (items, _) => [.. items], shuffle: true, seed: 1));

    private IEnumerable<long> Stream(int rank, int from, int to)
    {
        for (long index = from; index < to; index++)
            yield return SampleAt(rank, index);
    }

    private T Own<T>(T owned)
        where T : IDisposable
    {
        _owned.Push(owned);
        return owned;
    }

    private sealed class Numbers(Func<long, long> at) : utils.data.Dataset<long>
    {
        public override long Count => Samples;

        public override long GetTensor(long index) => at(index);
    }
}
