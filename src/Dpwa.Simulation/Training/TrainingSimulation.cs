using Dpwa.Simulation.Network;
using Dpwa.Tensors.Averaging;

namespace Dpwa.Simulation.Training;

/// <summary>
/// Simulates distributed training of real models in virtual time, to predict the effect of a slow network, stragglers or a
/// different method before you rent machines.
/// </summary>
/// <remarks>
/// All workers run on the calling thread. They use the same exchange code as in real training, connected by a simulated
/// network. If your trainers are deterministic, the same seed produces exactly the same models.
/// </remarks>
/// <example>
/// Measure the time to reach an accuracy when one worker is ten times slower than the others:
/// <code>
/// VirtualTrainer[] trainers = [.. nets.Select(net =&gt; new VirtualTrainer(new ModuleParameterSet(net), () =&gt; Train(net)))];
/// var settings = new TrainingSettings { Options = GossipMethods.Options("ad-psgd"), Stragglers = new(1, 10) };
/// var simulation = new TrainingSimulation(settings, trainers);
/// int? steps = simulation.StepsUntil(() =&gt; Accuracy(nets[^1]) &gt;= 0.965, every: 25, maxSteps: 2000);
/// Console.WriteLine($"{steps} steps in {simulation.Time}");
/// </code>
/// </example>
public sealed class TrainingSimulation
{
    // The key of the random stream for step durations; see NormalStream.
    private const long StepTimes = -5;

    private readonly TrainingSettings _settings;
    private readonly IReadOnlyList<VirtualTrainer> _trainers;
    private readonly VirtualCluster? _cluster;
    private readonly int[] _steps;
    private readonly double[] _losses;
    private readonly TimeSpan _allReduceTime;
    private TimeSpan _time;

    // The results of the final merge that is in progress; null during the training.
    private MergeResult[]? _merged;

    /// <summary>Creates a simulation with one worker for each trainer.</summary>
    /// <param name="settings">The method, the network and the speed of the workers.</param>
    /// <param name="trainers">
    /// One trainer per worker, in rank order. <see cref="TrainingSettings.Stragglers"/> applies to the first ones.
    /// </param>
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
        (_settings, _trainers) = (settings, trainers);
        _steps = new int[trainers.Count];
        _losses = new double[trainers.Count];
        if (settings.Options is not { } options)
        {
            _allReduceTime = AllReduceTime.Of(settings.Network, trainers.Count, trainers[0].Parameters.Layout.PayloadLength, settings.Seed);
            return;
        }

        if (options.Workers.Count == 0)
            options = options with { Workers = [.. trainers.Select((_, i) => new WorkerAddress($"w{i + 1}", "virtual", i + 1))] };
        if (options.Workers.Count != trainers.Count)
            throw new ArgumentException(
                $"The options list {options.Workers.Count} workers, but there are {trainers.Count} trainers. Leave the list of workers "
                    + "empty to use any number of trainers.",
                nameof(settings));
        options = options with { Seed = settings.Seed };
        options.Validate();
        _cluster = new VirtualCluster(
            options, i => new VirtualModel(trainers[i].Parameters), settings.Seed, settings.Network with { Round = settings.StepTime });
        StartTrainers();
    }

    /// <summary>
    /// The number of steps that the last worker has completed. That worker is not a straggler unless all workers are.
    /// </summary>
    public int Steps => _steps[^1];

    /// <summary>The virtual time since the start of the simulation.</summary>
    public TimeSpan Time => _cluster?.Now ?? _time;

    /// <summary>The number of bytes that all workers have sent to other machines; 0 in synchronous training.</summary>
    public long BytesSent => _cluster?.Network.BytesBetweenHosts ?? 0;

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
        ArgumentOutOfRangeException.ThrowIfNegative(worker);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(worker, _trainers.Count);
        _trainers[worker].Parameters.Load();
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
            return [.. _trainers.Select(_ => new MergeResult(_trainers.Count - 1, []))];
        MergeResult[] results = _merged ??= new MergeResult[_trainers.Count];
        Run(() => Array.TrueForAll(results, result => result is not null), ct);
        _merged = null;
        _cluster.Events.At(_cluster.Now, EventPhase.Send, StartTrainers);
        return results;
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
        for (int worker = 0; worker < _trainers.Count; worker++)
            _cluster!.Events.Watch(TrainAsync(worker));
    }

    private async ValueTask TrainAsync(int worker)
    {
        VirtualTrainer trainer = _trainers[worker];
        while (_merged is null)
        {
            trainer.Parameters.Load();
            _cluster!.UpdateSend(worker, _losses[worker]);
            await _cluster.Events.Until(_cluster.Now + StepTimeOf(worker), EventPhase.Wait);
            _losses[worker] = trainer.Step();
            trainer.Parameters.Load();
            await _cluster.UpdateWaitAsync(worker, _losses[worker]).ConfigureAwait(false);
            trainer.Parameters.Store();
            _steps[worker]++;
            await _cluster.Events.Until(_cluster.Now, EventPhase.Send);
        }

        VirtualWorker simulated = _cluster![worker];
        trainer.Parameters.Load();
        MergeResult? result =
            await simulated.Steps.MergeAsync(new(Wait: null), simulated.Wait, Timeout.InfiniteTimeSpan).ConfigureAwait(false);
        trainer.Parameters.Store();
        _merged[worker] = result!;
    }

    private void StepTogether()
    {
        TimeSpan slowest = Enumerable.Range(0, _trainers.Count).Max(StepTimeOf);
        for (int worker = 0; worker < _trainers.Count; worker++)
        {
            _losses[worker] = _trainers[worker].Step();
            _trainers[worker].Parameters.Load();
            _steps[worker]++;
        }

        Average();
        _time += slowest + _allReduceTime;
    }

    /// <summary>Replaces every model with the average of all models.</summary>
    private void Average()
    {
        IParameterSet first = _trainers[0].Parameters;
        for (int i = 0; i < first.Layout.Tensors.Length; i++)
        {
            Span<byte> mean = first.Segment(i);
            for (int worker = 1; worker < _trainers.Count; worker++)
                Mixing.Interpolate(mean, _trainers[worker].Parameters.Segment(i), 1.0 / (worker + 1), first.Layout.Tensors[i].Type);
            for (int worker = 1; worker < _trainers.Count; worker++)
                mean.CopyTo(_trainers[worker].Parameters.Segment(i));
        }

        foreach (VirtualTrainer trainer in _trainers)
            trainer.Parameters.Store();
    }

    private TimeSpan StepTimeOf(int worker)
    {
        double slowdown = _settings.Stragglers is { } slow && worker < slow.Count ? slow.Slowdown : 1;
        double jitter = _settings.Jitter * (2 * NormalStream.Uniform(_settings.Seed, StepTimes, worker, _steps[worker]) - 1);
        return _settings.StepTime * (slowdown * (1 + jitter));
    }
}
