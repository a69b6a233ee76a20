using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.TorchSharp.Binding;
using Dpwa.TorchSharp.Loading;
using Dpwa.Training;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>Turns an existing TorchSharp training loop into a worker.</summary>
/// <remarks>
/// <para>
/// Iterate over <see cref="Epochs"/> and <see cref="DpwaTraining{TBatch}.Loader"/>, and call <see cref="Step(double, long)"/> in place of
/// <c>optimizer.step()</c>. Dpwa shards the data, averages the model with peers in the background, and steps the scheduler. The last step
/// of the run performs the final merge.
/// </para>
/// <para>
/// All workers start from the weights of rank 0. Dpwa then reseeds each worker, so that dropout
/// differs between them. To resume, load the checkpoint with <see cref="TorchCheckpoint"/> before you read the epoch. This class is
/// not thread-safe.
/// </para>
/// </remarks>
/// <example>
/// <code>
/// using var training = DpwaTraining.Join(net, optimizer, loader, epochs: 10);
/// foreach (int epoch in training.Epochs)
/// {
///     foreach (var batch in training.Loader)
///     {
///         using var scope = NewDisposeScope();
///         Tensor loss = nn.functional.cross_entropy(net.forward(batch[0]), batch[1]);
///         optimizer.zero_grad();
///         loss.backward();
///         training.Step(loss);
///     }
/// }
/// training.Finish().Save("model.dat", path =&gt; net.save(path));
/// </code>
/// </example>
public abstract partial class DpwaTraining : IDisposable
{
    /// <summary>A loop that has taken the batches of this many steps without one does not call <see cref="Step(double, long)"/>.</summary>
    private const int MaxMissedSteps = 32;

    private readonly DpwaTrainingOptions _options;
    private readonly CancellationToken _cancellation;
    private readonly ScaledStep _step;
    private readonly Schedules _schedules;
    private readonly Averages _averages;
    private readonly Fingerprint[] _settings;
    private readonly PlanRequest _request;
    private readonly int _accumulation;
    private readonly AccumulationCheck _accumulationCheck;
    private readonly DoubleStepCheck _doubleStepCheck;
    private readonly ScalingMode _scalingMode;
    private readonly LateRead _lateLoss = new();
    private DpwaRendezvous? _rendezvous;
    private StepReport _report;
    private MergeResult? _result;
    private RunMetrics _metrics;
    private double _loss;

    /// <summary>The global steps that <see cref="Every"/> reports. A step that ends after its iteration comes with the next.</summary>
    private (double From, double To) _every;
    private bool _hasStarted;
    private int _epoch;

    /// <summary>The number of batches that the loader has yielded since the last step.</summary>
    private int _batches;

    private protected DpwaTraining(
        IReadOnlyList<nn.Module> nets, IReadOnlyList<OptimizerHelper> optimizers, IBatchSource data, int? epochs, long? steps,
        DpwaTrainingOptions options, CancellationToken ct)
    {
        options.Validate();
        if (optimizers is null or [] || optimizers.Contains(null))
            throw new ArgumentException("A training needs at least one optimizer, and none may be null.", nameof(optimizers));
        Net = ModuleTensors.Combine(nets);
        Optimizers = [.. optimizers];
        Data = data;
        _options = options;
        _cancellation = ct;
        _accumulation = options.Accumulation;
        _accumulationCheck = new AccumulationCheck(_accumulation);
        _doubleStepCheck = new DoubleStepCheck(Optimizers);
        _request = data.PreparePlan(epochs, steps, options) with
        {
            WorkersPerStep = options.DdpRanks,
            Accumulation = (_accumulation, _accumulation),
            StepsDone = options.StepsDone,
        };
        if (options.Schedule is not null && _request is { Unit: LengthUnit.Epochs, Samples: 0 })
            throw new ArgumentException("A Schedule needs the length of the run, but a stream has none. Pass steps instead of epochs.");
        _step = new(Optimizers, isScaled: options.ScaleLearningRate ?? true, measuresSlope: options.DivideData);
        _scalingMode = ScalingModeFor(options, Optimizers.Length);
        _settings =
        [
            .. Fingerprints.Of(Optimizers),
            Fingerprint.OfSetting("scale_lr", _scalingMode == ScalingMode.Manual ? 0 : 1),
            Fingerprint.OfSetting("ddp_ranks", options.DdpRanks),
            new Fingerprint(FingerprintKind.Batch, "batch", [_request.Batch, _accumulation]),
        ];
        try
        {
            Adapter = new(Net, Optimizers, options.Tensors, options.Connect ?? Connect, options.MovingAverages);
            PlanLength length = RunLengthOf(_request);
            _schedules = new(Adapter, [.. Optimizers], options.Schedule, length);
            bool followsRecipeExactly = WorldSize == 1 && options.DdpRanks is null;
            _averages = new([.. options.MovingAverages], Worker, stretch: followsRecipeExactly ? null : length.Stretch);
            if (options.Scheduler is { } scheduler)
                Follow(scheduler, options.SchedulerInterval);
        }
        catch
        {
            Dispose();
            throw;
        }
    }

    /// <summary>Specifies which batch the loader yields next.</summary>
    private protected enum NextBatch
    {
        /// <summary>A batch that the engine draws now.</summary>
        Drawn,

        /// <summary>The last batch of a list, which was held back for the end of the pass.</summary>
        HeldBack,
    }

    /// <summary>The underlying adapter, which has the connection. Do not call its methods for steps.</summary>
    public DpwaTorchAdapter Adapter { get; }

    /// <summary>The rank of this worker, from 0 to <see cref="WorldSize"/> - 1.</summary>
    public int Rank => Adapter.Rank;

    /// <summary>The number of workers in the run, on all machines.</summary>
    public int WorldSize => Adapter.WorldSize;

    /// <summary>
    /// true on the worker that should write checkpoints and logs, which is the lowest rank whose steps advance; otherwise, false. After the
    /// final merge, it is true on the worker that saves the model.
    /// </summary>
    public bool IsMain => _result?.Saves ?? (_hasStarted ? _report.IsMain : Rank == 0);

    /// <summary>true once this worker has taken part in the final merge, or has left the run; otherwise, false.</summary>
    public bool IsDone => _result is not null;

    /// <summary>true if the token of <c>Join</c> or a <see cref="StopSignal"/> has told this worker to leave; otherwise, false.</summary>
    public bool IsCanceled => StopSignal.Cancels(_cancellation);

    /// <summary>The fraction of the run that the workers have completed together, from 0 to 1.</summary>
    public double Progress => Started().Worker.View.Progress!.Value;

    /// <summary>The global step and epoch, and the loss, samples and tokens of all workers, as of this worker's last step.</summary>
    public RunMetrics Metrics => Started()._metrics;

    /// <summary>
    /// The epoch that the next loop over the loader trains on, starting at 0. A worker that resumes or joins late starts later.
    /// </summary>
    public int Epoch => Started()._epoch;

    /// <summary>
    /// The epochs of the run, from the current one until the run has ended. Epochs that the other workers have completed in the meantime
    /// are skipped. Leaving the loop over the loader ends this worker's epoch. Both loops end when <see cref="IsCanceled"/>.
    /// </summary>
    /// <exception cref="InvalidOperationException">An iteration has taken no step, so the loop would never end.</exception>
    public IEnumerable<int> Epochs
    {
        get
        {
            EnsureStarted();
            while (IsRunning && _epoch <= LastEpoch)
            {
                int epoch = _epoch;
                long before = StepsTaken;
                yield return epoch;
                EndPartialStep();
                if (StepsTaken == before && IsRunning)
                    throw NoSteps();
            }
        }
    }

    /// <summary>The number of steps that this worker has taken since it joined.</summary>
    public long StepsTaken { get; private set; }

    /// <summary>The model, or a container of several.</summary>
    internal nn.Module Net { get; }

    internal OptimizerHelper[] Optimizers { get; }

    private protected IBatchSource Data { get; }

    private protected Worker Worker => Adapter.Worker;

    private bool IsRunning => !IsDone && !IsCanceled;

    private int LastEpoch => _request.Unit == LengthUnit.Epochs ? (int)_request.Length - 1 : int.MaxValue;

    private int EpochOfRun => Math.Min((int)(_metrics.Epoch + 1e-9), IsDone ? int.MaxValue : LastEpoch);

    /// <summary>Returns the multiple of <paramref name="steps"/> that the run has passed in this worker's last step, or null.</summary>
    /// <remarks>
    /// Use it where you would test <c>step % steps == 0</c>. A fast worker takes several steps for each global step, and a slow one may
    /// pass several multiples at once, of which it gets the last.
    /// </remarks>
    /// <exception cref="ArgumentOutOfRangeException"><paramref name="steps"/> is less than 1.</exception>
    public long? Every(long steps)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(steps, 1);
        long multiple = (long)(_every.To + 1e-6) / steps * steps;
        return multiple > _every.From + 1e-6 ? multiple : null;
    }

    /// <inheritdoc cref="Step(double, long)"/>
    /// <remarks>
    /// Of several optimizers, it steps those that have not stepped yet. On a GPU, the loss is reported with the next step, so that this
    /// one does not wait for it.
    /// </remarks>
    public UpdateResult Step(Tensor loss, long tokens = 0)
    {
        ArgumentNullException.ThrowIfNull(loss);
        return Step(_lateLoss.Read(loss, Adapter.StagesAsynchronously), tokens);
    }

    /// <summary>Steps one of several optimizers. Call it in place of its <c>step()</c>.</summary>
    /// <remarks>
    /// <see cref="Step(double, long)"/> then steps the others. Without that call, the step ends after its last batch, and the
    /// others stay idle. Either way, the models are never averaged between a forward and a backward pass.
    /// </remarks>
    /// <exception cref="ArgumentException">The optimizer was not passed to <c>Join</c>.</exception>
    /// <exception cref="InvalidOperationException">See <see cref="Step(double, long)"/>.</exception>
    public void Step(OptimizerHelper optimizer)
    {
        if (Array.IndexOf(Optimizers, optimizer) < 0)
            throw new ArgumentException("This optimizer was not passed to Join.", nameof(optimizer));
        if (IsDone)
            return;
        if (!_step.HasBegun)
        {
            CheckBatches();
            _every = (_every.To, _metrics.Step);
        }

        BeginStep();
        if (StepsTaken == 0)
            Adapter.CheckGradients();
        _doubleStepCheck.BeforeOptimizer();
        _step.Step(optimizer, _report.Scale);
        _doubleStepCheck.AfterOptimizer();
    }

    /// <summary>Steps the optimizer, and averages the model with peers. Call it in place of <c>optimizer.step()</c>.</summary>
    /// <remarks>Of several optimizers, it steps those that have not stepped yet. After the final merge, it does nothing.</remarks>
    /// <param name="loss">The mean loss of the step, for <see cref="Metrics"/> and the status.</param>
    /// <param name="tokens">The number of tokens in the step's batches, for <see cref="Metrics"/>.</param>
    /// <returns>The outcome of the exchange. A failure of a peer is reported here and never thrown.</returns>
    /// <exception cref="InvalidOperationException">
    /// No batch has come from the loader yet, the steps have more batches than <see cref="DpwaTrainingOptions.Accumulation"/>, or the
    /// loop also calls <c>optimizer.step()</c>.
    /// </exception>
    public UpdateResult Step(double loss = double.NaN, long tokens = 0)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(tokens);
        if (IsDone)
            return new() { Outcome = UpdateOutcome.Skipped };
        foreach (OptimizerHelper optimizer in _step.Remaining)
            Step(optimizer);
        UpdateResult result = EndStep(loss, tokens);
        _every.To = _metrics.Step;
        return result;
    }

    /// <summary>Adds a scheduler like <see cref="DpwaTrainingOptions.Scheduler"/>, for example for a second optimizer.</summary>
    /// <param name="scheduler">The scheduler, created as for a single process.</param>
    /// <param name="interval">See <see cref="DpwaTrainingOptions.SchedulerInterval"/>.</param>
    /// <exception cref="ArgumentException">The interval is unclear, or the options have a schedule function.</exception>
    /// <exception cref="InvalidOperationException">The run has started, or a checkpoint has been loaded.</exception>
    public void Follow(optim.lr_scheduler.LRScheduler scheduler, SchedulerInterval? interval = null)
    {
        if (_hasStarted)
            throw new InvalidOperationException("The run has started. Call Follow before you read the epoch, the metrics or a batch.");
        _schedules.Add(scheduler, interval);
    }

    /// <summary>Ends the loops of all workers, for example for early stopping. Each then calls <see cref="Finish"/> as usual.</summary>
    /// <remarks>A worker that <see cref="IsCanceled"/> only leaves, and the others continue.</remarks>
    /// <param name="reason">The reason, which appears in every worker's summary.</param>
    public void Stop(string? reason = null)
    {
        EnsureStarted();
        if (IsRunning)
            Worker.Stop(reason, suspends: false);
        Finish(_cancellation);
    }

    /// <summary>Completes the run. If this worker has left its loop early, it waits while the others train on.</summary>
    /// <remarks>
    /// A canceled worker waits only two seconds, and throws nothing. If all workers arrive in that time, they merge, and one of them can
    /// save the unfinished model. Otherwise, the outcome is <see cref="RunOutcome.Left"/>, and <c>Save</c> does nothing.
    /// </remarks>
    /// <param name="cancellationToken">Makes this worker leave. The default is the token of <c>Join</c>.</param>
    /// <returns>The result of the final merge, with which you save the model. Further calls return the same result.</returns>
    /// <exception cref="DpwaJoinException">
    /// The run has ended without this worker. Usually, the loop throws this first. If you do not catch it, the process exits with 0.
    /// </exception>
    public MergeResult Finish(CancellationToken cancellationToken = default)
    {
        EnsureStarted();
        EndPartialStep();
        MergeResult result = _result ?? Merge(cancellationToken);
        result.KeepFinalModel?.Invoke();
        return result;
    }

    private MergeResult Merge(CancellationToken cancellationToken)
    {
        if (!cancellationToken.CanBeCanceled || IsCanceled)
            cancellationToken = _cancellation;
        _result = Adapter.FinalMerge(cancellationToken: cancellationToken);
        _averages.AfterMerge(_result);
        _metrics = Worker.View.Metrics;
        return _result;
    }

    /// <summary>Disconnects from the other workers. Without a final merge, they continue the run without this one.</summary>
    public void Dispose()
    {
        Data.Dispose();
        _step?.Dispose();
        _lateLoss.Dispose();
        Adapter?.Dispose();
        _rendezvous?.ReportEnd(_cancellation);
        _rendezvous?.Dispose();
        GC.SuppressFinalize(this);
    }

    /// <summary>Yields once for each batch of an epoch, before it is loaded.</summary>
    private protected IEnumerable<NextBatch> Iterations()
    {
        EnsureStarted();
        EndPartialStep();

        // The batches of an earlier loop that took no step were only looked at.
        Worker.Batches.Discard(includingConsumed: true);
        int epoch = _epoch;
        long before = StepsTaken;
        _batches = 0;
        try
        {
            while (IsRunning && !Worker.View.IsComplete)
            {
                // The epoch ends when the workers together have read it, but each pass takes at least one step.
                if (StepsTaken > before && EpochOfRun > epoch)
                    break;
                _batches++;
                if (_batches > MaxMissedSteps * _accumulation)
                    throw NoSteps();
                BeginStep();
                yield return NextBatch.Drawn;
                if (_batches >= _accumulation)
                    EndPartialStep();
            }

            EndPartialStep();
            foreach (NextBatch held in HeldBatches())
                yield return held;

            // The program may have skipped the held batch, whose step would have ended the run.
            if (Worker.View.IsComplete)
                Finish(_cancellation);
        }
        finally
        {
            bool hasTrained = StepsTaken > before || _step.HasBegun;
            if (hasTrained)
                epoch++;
            _epoch = Math.Max(epoch, EpochOfRun);
        }
    }

    /// <summary>Yields the batches that were held back. Each fills a whole step, so that the pass ends with a step.</summary>
    private IEnumerable<NextBatch> HeldBatches()
    {
        while (!IsDone && Worker.Batches.Held > 0)
        {
            Worker.Batches.Skip(-1, isHeld: true);
            BeginStep();
            for (int part = 0; part < _accumulation; part++)
            {
                _batches++;
                yield return NextBatch.HeldBack;
            }

            EndPartialStep();
        }
    }

    private static ScalingMode ScalingModeFor(DpwaTrainingOptions options, int optimizers)
    {
        bool isAutomatic = options.ScaleLearningRate ?? options.DivideData;
        if (!isAutomatic)
            return ScalingMode.Manual;
        return optimizers > 1 ? ScalingMode.Limited : ScalingMode.Full;
    }

    private static InvalidOperationException NoSteps() => new(
        "The loop takes batches from Dpwa's loader, but no steps. Call training.Step(loss) in place of optimizer.step(). To evaluate on "
            + "the training data, use your own loader. To leave the loops early, pass a CancellationToken to Join.");

    private DpwaConnection Connect(IParameterSet parameters)
    {
        if (_options.Token is not { } token)
        {
            WorkerInfo found = _options.Worker ?? WorkerInfo.Find();
            return new(found.With(_options.ApplyTo(found.Options)), parameters);
        }

        Task<DpwaRendezvous> joining = DpwaRendezvous.JoinAsync(token, configure: _options.ApplyTo, cancellationToken: _cancellation);
        _rendezvous = joining.GetAwaiter().GetResult();
        return new(_rendezvous.Worker, parameters);
    }

    private PlanLength RunLengthOf(PlanRequest request)
    {
        bool isCommon = request.Data is DataKind.Divided or DataKind.Stream;
        double parts = isCommon ? request.WorkersPerStep ?? WorldSize : 1;
        double perEpoch = (double)request.Samples / request.Batch / parts;
        if (request.Unit == LengthUnit.Epochs)
            return new PlanLength(Steps: Math.Ceiling(request.Length * perEpoch), Epochs: request.Length, Stretch: parts, _accumulation);
        double epochs = perEpoch > 0 ? request.Length / perEpoch : 0;
        return new PlanLength(Steps: request.Length, epochs, Stretch: 1, _accumulation);
    }

    /// <summary>Returns this training once it has started, for properties that have no value before.</summary>
    private DpwaTraining Started()
    {
        EnsureStarted();
        return this;
    }

    /// <summary>Starts the run. This happens as late as possible, so that the program can load a checkpoint first.</summary>
    private void EnsureStarted()
    {
        if (_hasStarted)
            return;
        _hasStarted = true;
        Worker.BeginPlan(_request);
        Data.PrepareData(Worker);
        Adapter.Describe(_settings);
        _schedules.Begin(isRestored: _request.StepsDone > 0);
        _averages.BeforeEntry();

        // A worker that joins late copies a peer's model here. There is no result if it is canceled meanwhile.
        BootstrapResult? entry = Worker.Repeat(Worker.Enter, _cancellation);
        if (entry is not { } entered)
            return;

        Advance(tokens: 0);
        _averages.AfterEntry(entered.HasStaleAverages);
        if (Worker.Checkpoints.HasLoaded && !entered.HasModel)
            Worker.Log.ResumesFromCheckpoint(Math.Floor(100 * Progress), _report.Continues ? "" : " Nothing is left to train.");
        if (!_report.Continues)
            Finish(_cancellation);
        _every = (_metrics.Step, _metrics.Step);
        _epoch = EpochOfRun;
        if (WorldSize > 1)
            Reseed();
    }

    /// <summary>Gives each worker its own random numbers, also after all have loaded one checkpoint or one has restarted.</summary>
    private void Reseed()
    {
        using Tensor drawn = randint(int.MaxValue, [1], ScalarType.Int64);
        long seed = (drawn.item<long>() + 10_007L * Rank + 1_000_003 * (long)_metrics.Step) & uint.MaxValue;
        random.manual_seed(seed);

        // Unlike PyTorch's, TorchSharp's manual_seed leaves out the GPUs.
        cuda.manual_seed_all(seed);
    }

    /// <summary>Lets the engine end the step that is under way, if there is one, and takes its report for the next.</summary>
    private void Advance(long tokens)
    {
        Slope? slope = _step.TakeSlope(Adapter.StagesAsynchronously);
        _report = Adapter.Advance(new StepInput(_loss, _step.Kind, _scalingMode, slope) { Tokens = tokens });
        RunMetrics now = Worker.View.Metrics;
        long steps = Worker.View.PlannedSteps;
        _metrics = steps > 0 ? now with { Step = Math.Min(now.Step, steps - 1) } : now;
    }

    private void BeginStep()
    {
        if (Worker.IsInStep)
            return;
        Adapter.UpdateSend(_loss);
        _schedules.BeginStep();
    }

    /// <summary>Ends a step in which the program has stepped only single optimizers. No backward pass is pending now.</summary>
    private void EndPartialStep()
    {
        if (_step.HasBegun)
            EndStep(loss: double.NaN, tokens: 0);
    }

    private UpdateResult EndStep(double loss, long tokens)
    {
        // A step without a new batch trains on those that the loop has read ahead, which have counted as skipped.
        if (_batches == 0 || _batches > _accumulation)
            Worker.Batches.Skip((_batches - _accumulation) * (_request.Batch / _accumulation));
        _loss = loss;
        _doubleStepCheck.BeforeExchange(_report.Scale.LearningRate);
        Advance(tokens);
        _doubleStepCheck.AfterExchange();
        _batches = 0;
        StepsTaken++;
        _averages.AfterStep(_step);
        _step.End();
        if (!_report.Continues)
            Finish(_cancellation);
        return _report.Update ?? new() { Outcome = UpdateOutcome.Skipped };
    }

    private void CheckBatches()
    {
        if (StepsTaken == 0 && _batches == 0)
        {
            throw new InvalidOperationException(
                "Step was called, but no batch has come from Dpwa's loader, so every worker would train on the whole data set. Iterate "
                    + "over training.Loader.");
        }

        _accumulationCheck.CountStep(_batches);
    }
}
