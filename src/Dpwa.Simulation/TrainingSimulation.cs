using Dpwa.Simulation.Comparisons;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Training;

namespace Dpwa.Simulation;

/// <summary>
/// Simulates distributed training of real models in virtual time, to predict the effect of a slow network, stragglers or a
/// different method before you rent machines. To compare methods in one call, use <see cref="MethodComparison"/>.
/// </summary>
/// <remarks>
/// All workers run on the calling thread. They use the same exchange code as in real training, connected by a simulated
/// network. If your trainers are deterministic, the same seed produces exactly the same models.
/// </remarks>
/// <example>
/// Measure the time to reach an accuracy when one worker is ten times slower than the others:
/// <code>
/// VirtualTrainer[] trainers = [.. nets.Select(net =&gt; new VirtualTrainer(new ModuleParameterSet(net), () =&gt; Train(net)))];
/// var settings = new TrainingSettings { Options = new() { Method = "ad-psgd" }, Speeds = [0.1] };
/// var simulation = new TrainingSimulation(settings, trainers);
/// int? steps = simulation.StepsUntil(() =&gt; Accuracy(nets[^1]) &gt;= 0.965, every: 25, maxSteps: 2000);
/// Console.WriteLine($"{steps} steps in {simulation.Time}");
/// </code>
/// </example>
public sealed class TrainingSimulation
{
    // The key of the random stream for step durations; see NormalStream.
    private const long StepTimes = -5;

    /// <summary>The steps from a read until its updates are sent. On a real GPU, the visits in the background may take this long.</summary>
    private const double GpuDelay = 0.5;

    private static readonly TimeSpan NoLimit = Timeout.InfiniteTimeSpan;

    private readonly TrainingSettings _settings;

    // The trainer of a worker that has been killed is null.
    private readonly VirtualTrainer?[] _trainers;
    private readonly VirtualCluster? _cluster;
    private readonly int[] _steps;
    private readonly double[] _losses;
    private readonly long[] _ownDataSizes;
    private readonly TimeSpan[] _pausedUntil;
    private TimeSpan _time;
    private double _allReduceBytes;

    // The results of the final merge that is in progress; null during the training.
    private MergeResult?[]? _merged;

    /// <summary>Creates a simulation with one worker for each trainer.</summary>
    /// <param name="settings">The method, the network and the speed of the workers.</param>
    /// <param name="trainers">One trainer per worker, in rank order. All should start from the same weights.</param>
    /// <exception cref="DpwaConfigurationException">The options are invalid, or do not fit the model.</exception>
    /// <exception cref="ArgumentException">There are no trainers, or the options list a different number of workers.</exception>
    public TrainingSimulation(TrainingSettings settings, IReadOnlyList<VirtualTrainer> trainers)
    {
        ArgumentNullException.ThrowIfNull(settings);
        ArgumentNullException.ThrowIfNull(trainers);
        ArgumentOutOfRangeException.ThrowIfZero(trainers.Count, nameof(trainers));
        ArgumentOutOfRangeException.ThrowIfLessThanOrEqual(settings.StepTime, TimeSpan.Zero, nameof(settings));
        if (settings.Jitter is not (>= 0 and < 1))
            throw new ArgumentOutOfRangeException(nameof(settings), settings.Jitter, "The jitter must be at least 0 and less than 1.");
        if (settings.Speeds.Count > trainers.Count || !settings.Speeds.All(speed => speed > 0 && double.IsFinite(speed)))
            throw new ArgumentException($"The speeds must be up to {trainers.Count} positive numbers, one per worker.", nameof(settings));

        _settings = settings;
        _trainers = [.. trainers];
        _steps = new int[trainers.Count];
        _losses = new double[trainers.Count];
        _ownDataSizes = new long[trainers.Count];
        _pausedUntil = new TimeSpan[trainers.Count];
        if (settings.Options is not { } options)
            return;
        _cluster = CreateCluster(options, settings, trainers);
        StartTrainers();
    }

    /// <summary>The number of steps that the last worker has completed.</summary>
    public int Steps => _steps[^1];

    /// <summary>The virtual time since the start of the simulation.</summary>
    public TimeSpan Time => _cluster?.Now ?? _time;

    /// <summary>The number of bytes that all workers have sent to other machines.</summary>
    public long BytesSent => _cluster?.Network.BytesBetweenHosts ?? (long)_allReduceBytes;

    /// <summary>The workers and their network; null in synchronous training.</summary>
    internal VirtualCluster? Cluster => _cluster;

    /// <summary>The time at which the last final merge has returned in the worker that saves.</summary>
    internal TimeSpan SavedAt { get; private set; }

    /// <summary>The ranks of the workers that have not been killed.</summary>
    internal IEnumerable<int> Running => Enumerable.Range(0, _trainers.Length).Where(worker => _trainers[worker] is not null);

    /// <summary>Returns the number of steps that a worker has completed.</summary>
    /// <param name="worker">The worker's rank, which is the index of its trainer.</param>
    public int StepsOf(int worker) => _steps[worker];

    /// <summary>
    /// Notifies a worker that you have overwritten its weights, as <see cref="DpwaConnection.WeightsLoaded"/> does. Call it from the
    /// worker's training step, or between two calls that run the simulation. It has no effect in synchronous training.
    /// </summary>
    /// <param name="worker">The worker's rank, which is the index of its trainer.</param>
    /// <exception cref="ArgumentOutOfRangeException">No worker has this rank.</exception>
    public void WeightsLoaded(int worker)
    {
        TrainerOf(worker).Parameters.Load();
        _cluster?[worker].Steps.WeightsLoaded();
    }

    /// <summary>
    /// Runs the simulation until the last worker has completed <paramref name="steps"/> more steps. The other workers take
    /// as many steps as their speed allows.
    /// </summary>
    /// <param name="steps">The number of steps.</param>
    /// <param name="ct">Stops the simulation between two events.</param>
    /// <exception cref="OperationCanceledException"><paramref name="ct"/> was cancelled.</exception>
    public void Advance(int steps, CancellationToken ct = default)
    {
        int until = Steps + steps;
        Run(() => Steps >= until, ct);
    }

    /// <summary>Returns the scale of a worker's next step.</summary>
    internal OptimizerScale Scale(int worker, OptimizerKind optimizer, Slope? slope, double progress, int split, long ownDataSize)
    {
        if (_cluster is null)
            return OptimizerScale.None;

        // These workers have no plan, and so no heartbeats that would tell them which peers train, and on how much data.
        _ownDataSizes[worker] = ownDataSize;
        long[] sizes = [.. Running.Where(rank => rank == worker || _pausedUntil[rank] <= Time).Select(rank => _ownDataSizes[rank])];
        var trainers = new Trainers(sizes.Length, split, RelativeDataSize: sizes.Contains(0) ? null : ownDataSize / sizes.Average());
        ScalingMode mode = ownDataSize > 0 ? ScalingMode.Manual : ScalingMode.Full;
        return _cluster[worker].Worker.Loop.ScaleAt(optimizer, mode, slope, progress, trainers);
    }

    /// <summary>Runs the simulation until a time. Synchronous training stops before a step that would end later.</summary>
    internal void AdvanceTo(TimeSpan time, CancellationToken ct)
    {
        if (_cluster is null)
        {
            Run(() => _time + NextStepTogether() > time, ct);
            return;
        }

        bool isReached = false;
        _cluster.Events.At(time, EventPhase.Between, () => isReached = true);
        Run(() => isReached, ct);
    }

    /// <summary>Ends the process of a worker at the time that the simulation has reached. A synchronous step starts again.</summary>
    internal void Kill(int worker, TimeSpan time)
    {
        _time = time;
        _trainers[worker] = null;
        _cluster?.Kill(worker);
    }

    /// <summary>Suspends the process of a worker until a time.</summary>
    internal void Pause(int worker, TimeSpan until)
    {
        _pausedUntil[worker] = until;
        _cluster?.Freeze(worker, frozen: true);
        _cluster?.Events.At(until, EventPhase.Network, () => _cluster.Freeze(worker, frozen: false));
    }

    /// <summary>Starts a new process for a worker that has been killed. It copies the model of a peer, as a late joiner does.</summary>
    internal void Restart(int worker, VirtualTrainer trainer)
    {
        if (_cluster is null)
            Models.Copy(TrainerOf(Running.First()).Parameters, trainer.Parameters);
        _trainers[worker] = trainer;
        _cluster?.Restart(worker, ModelOf(worker));
        _cluster?.Events.At(_cluster.Now, EventPhase.Send, () => _cluster.Events.Watch(TrainAsync(worker, isLate: true)));
    }

    /// <exception cref="ArgumentOutOfRangeException">No worker has this rank.</exception>
    internal VirtualTrainer TrainerOf(int worker) =>
        _trainers.ElementAtOrDefault(worker) ?? throw new ArgumentOutOfRangeException(nameof(worker), worker, "No worker has this rank.");

    /// <summary>
    /// Runs the final merge on all workers, after each has completed its current step. The merge uses the simulated
    /// network, so it advances <see cref="Time"/>. You can continue to train afterwards.
    /// </summary>
    /// <param name="ct">Stops the simulation between two events. Call this method again to complete the merge.</param>
    /// <returns>
    /// The result of each worker, in rank order. After synchronous training, the models are already equal and do not
    /// change.
    /// </returns>
    /// <exception cref="OperationCanceledException"><paramref name="ct"/> was cancelled.</exception>
    public IReadOnlyList<MergeResult> FinalMerge(CancellationToken ct = default)
    {
        if (_cluster is null)
        {
            WorkerShare[] shares = [.. Running.Select(worker => new WorkerShare($"w{worker + 1}", _steps[worker], 0, Contribution.Merged))];
            var summary = new RunSummary { Outcome = RunOutcome.Finished, Workers = shares };
            return [.. shares.Select(share => new MergeResult(share.Name, saving: null) { Summary = summary })];
        }

        _merged ??= new MergeResult?[_trainers.Length];
        MergeResult?[] results = _merged;
        Run(() => Running.All(worker => results[worker] is not null), ct);
        _merged = null;
        _cluster.Events.At(_cluster.Now, EventPhase.Send, StartTrainers);
        return [.. results.OfType<MergeResult>()];
    }

    /// <summary>Runs the simulation until a condition is met, such as a target accuracy.</summary>
    /// <param name="reached">A function that returns true when the condition is met. You can evaluate your models in it.</param>
    /// <param name="every">The number of steps between two evaluations.</param>
    /// <param name="maxSteps">The maximum value of <see cref="Steps"/>, at which the simulation stops.</param>
    /// <param name="ct">Stops the simulation between two events.</param>
    /// <returns>
    /// The value of <see cref="Steps"/> when the condition was met, or null if it was not met within
    /// <paramref name="maxSteps"/> steps.
    /// </returns>
    /// <exception cref="OperationCanceledException"><paramref name="ct"/> was cancelled.</exception>
    public int? StepsUntil(Func<bool> reached, int every = 25, int maxSteps = 10_000, CancellationToken ct = default)
    {
        ArgumentNullException.ThrowIfNull(reached);
        ArgumentOutOfRangeException.ThrowIfLessThan(every, 1);
        while (Steps < maxSteps)
        {
            Advance(Math.Min(every, maxSteps - Steps), ct);
            if (reached())
                return Steps;
        }

        return null;
    }

    private VirtualCluster CreateCluster(DpwaOptions options, TrainingSettings settings, IReadOnlyList<VirtualTrainer> trainers)
    {
        if (options.Workers.Count == 0)
            options = options with { Workers = [.. trainers.Select((_, i) => new WorkerAddress($"w{i + 1}", "virtual", i + 1))] };
        if (options.Workers.Count != trainers.Count)
            throw new ArgumentException(
                $"The options list {options.Workers.Count} workers, but there are {trainers.Count} trainers. Leave the list of workers "
                    + "empty to use any number of trainers.",
                nameof(settings));

        // Simulated workers always have a network between them, so auto chooses as it does on several machines.
        options = options with { Seed = settings.Seed, Transport = TransportChoice.Tcp };
        options.Validate();
        return new VirtualCluster(options, ModelOf, settings.Seed, settings.Network with { FailureInterval = settings.StepTime });
    }

    private VirtualModel ModelOf(int worker)
    {
        IParameterSet parameters = TrainerOf(worker).Parameters;
        if (!_settings.Gpu)
            return new VirtualModel(parameters);
        TimeSpan delay = GpuDelay * _settings.StepTime;
        return new VirtualGpu(parameters, arrived => _cluster!.Host(worker)!.CreateTimer(_ => arrived(), state: null, delay, NoLimit));
    }

    private void Run(Func<bool> isDone, CancellationToken ct)
    {
        // Within a task of another scheduler, .NET would run the continuations of workers on the thread pool.
        if (TaskScheduler.Current != TaskScheduler.Default)
        {
            var outside = new Task(() => Run(isDone, ct));
            outside.RunSynchronously(TaskScheduler.Default);
            outside.GetAwaiter().GetResult();
            return;
        }

        while (!isDone())
        {
            ct.ThrowIfCancellationRequested();
            if (_cluster is null)
                StepTogether();
            else if (!_cluster.RunNext())
                throw new SimulationException("The simulation is deadlocked: the workers are waiting, but no events are left.");
        }
    }

    private void StartTrainers()
    {
        foreach (int worker in Running)
            _cluster!.Events.Watch(TrainAsync(worker, isLate: false));
    }

    /// <summary>Runs the program of one worker: it copies a peer's model if it needs one, trains, and joins the final merge.</summary>
    private async ValueTask TrainAsync(int worker, bool isLate)
    {
        VirtualTrainer? trainer = _trainers[worker];
        VirtualWorker simulated = _cluster![worker];
        if (trainer is null)
            return;
        DpwaOptions options = simulated.Worker.Endpoint.Options;
        bool needsModel = isLate || simulated.Worker.Sessions.Current.Ended?.OtherSaver is not null;
        if (needsModel && options.Bootstrap != BootstrapSource.None)
        {
            trainer.Parameters.Load();
            await simulated.Steps.Join.JoinAsync(options.Timeout, isOptional: true, simulated.Wait, NoLimit).ConfigureAwait(false);
            trainer.Parameters.Store();
        }

        while (_merged is null && !simulated.Host.IsDown)
        {
            trainer.Parameters.Load();
            _cluster.UpdateSend(worker, _losses[worker]);
            await _cluster.Events.Until(_cluster.Now + StepTimeOf(worker), EventPhase.Wait);
            while (_cluster.Now < _pausedUntil[worker])
                await _cluster.Events.Until(_pausedUntil[worker], EventPhase.Wait);
            if (simulated.Host.IsDown)
                return;

            _losses[worker] = trainer.Step();
            trainer.Parameters.Load();
            await _cluster.UpdateWaitAsync(worker, _losses[worker]).ConfigureAwait(false);
            trainer.Parameters.Store();
            _steps[worker]++;
            await _cluster.Events.Until(_cluster.Now, EventPhase.Send);
        }

        if (simulated.Host.IsDown)
            return;
        trainer.Parameters.Load();
        _merged![worker] = await simulated.Steps.Merge.MergeAsync(new(Wait: null), simulated.Wait, NoLimit).ConfigureAwait(false);
        trainer.Parameters.Store();
        if (_merged[worker]!.Saves)
            SavedAt = Time;
    }

    private void StepTogether()
    {
        _time += NextStepTogether();
        foreach (int worker in Running)
        {
            _losses[worker] = TrainerOf(worker).Step();
            _steps[worker]++;
        }

        IParameterSet[] models = [.. Running.Select(worker => TrainerOf(worker).Parameters)];
        Models.Average(models);
        int hosts = AllReduceTime.Hosts(_settings.Network, models.Length);
        _allReduceBytes += hosts * AllReduceTime.Bytes(hosts, models[0].Layout.PayloadLength);
    }

    /// <summary>Returns the duration of the next synchronous step: that of the slowest worker, plus the all-reduce.</summary>
    private TimeSpan NextStepTogether()
    {
        long bytes = TrainerOf(Running.First()).Parameters.Layout.PayloadLength;
        TimeSpan slowest = Running.Max(StepTimeOf);
        TimeSpan paused = _pausedUntil.Max() - _time;
        return (paused > slowest ? paused : slowest) + AllReduceTime.Of(_settings.Network, Running.Count(), bytes, _settings.Seed);
    }

    private TimeSpan StepTimeOf(int worker)
    {
        double slowdown = worker < _settings.Speeds.Count ? 1 / _settings.Speeds[worker] : 1;
        double jitter = _settings.Jitter * (2 * NormalStream.Uniform(_settings.Seed, StepTimes, worker, _steps[worker]) - 1);
        return _settings.StepTime * (slowdown * (1 + jitter));
    }
}
