using Dpwa.Cluster.Membership;
using Dpwa.Run.Progress;
using Dpwa.Run.StateTransfer;
using Dpwa.Run.Training;
using Dpwa.TorchSharp.Binding;
using Dpwa.TorchSharp.Loading;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>Turns an existing TorchSharp training loop into a worker. It is the counterpart of <c>dpwa.join</c> in Python.</summary>
/// <remarks>
/// <para>
/// Iterate over <see cref="Epochs"/> and <see cref="DpwaTraining{TBatch}.Loader"/>, and call <see cref="Step(double, long)"/> in place of
/// <c>optimizer.step()</c>. Dpwa shards the data, averages the model with peers in the background, and steps the scheduler. The last step
/// of the run performs the final merge.
/// </para>
/// <para>
/// As with <c>DistributedDataParallel</c>, all workers start from the weights of rank 0. Dpwa then reseeds each worker, so that dropout
/// differs between them. To resume, load the checkpoint with <see cref="Adapter"/> before you read the epoch. This class is not
/// thread-safe.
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
public abstract class DpwaTraining : IDisposable
{
    /// <summary>Too many batches in a step count as undeclared accumulation only after this many steps in a row.</summary>
    private const int SteadySteps = 8;

    /// <summary>A loop that has taken the batches of this many steps without one does not call <see cref="Step(double, long)"/>.</summary>
    private const int MaxMissedSteps = 32;

    private readonly ScaledStep _optimizer;
    private readonly CopiedRates _rates;
    private readonly Func<IEnumerable<Fingerprint>> _fingerprints;
    private readonly PlanRequest _request;
    private readonly int _accumulation;
    private readonly FactorSource _factorSource;
    private OptimizerScale _scale;
    private MergeResult? _result;
    private RunMetrics _metrics;
    private double _stepBefore, _loss;
    private bool _hasStarted, _isInStep, _isMain;
    private int _epoch, _batches;
    private (int Batches, int Steps) _excess;

    private protected DpwaTraining(
        nn.Module net, OptimizerHelper optimizer, IBatchSource data, int? epochs, long? steps, DpwaTrainingOptions options)
    {
        ArgumentNullException.ThrowIfNull(optimizer);
        ArgumentOutOfRangeException.ThrowIfLessThan(options.Accumulation, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(options.DdpRanks ?? 1, 1);
        Data = data;
        _accumulation = options.Accumulation;
        _request = data.RequestFor(epochs, steps, options) with
        {
            WorkersPerStep = options.DdpRanks,
            Accumulation = (_accumulation, _accumulation),
        };
        Adapter = new(net, [optimizer], options.Tensors, options.Connect ?? (parameters => Launch(parameters, options)));
        _optimizer = new(optimizer, isScaled: options.ScaleLearningRate ?? true);
        _factorSource = options.ScaleLearningRate ?? options.DivideData ? FactorSource.SlowStart : FactorSource.None;
        _rates = new(optimizer, options.Scheduler, Connection);
        Fingerprint[] settings = [.. Fingerprints.Of(optimizer), new(FingerprintKind.Batch, "batch", [_request.Batch, _accumulation])];
        _fingerprints = () => settings.Concat(
            Fingerprints.Of(net, Connection.Worker.Parts.Layout!, new(options.Tensors?.Include ?? [], options.Tensors?.Exclude ?? [])));
        if (options.Scheduler is { } scheduler)
            Adapter.Follow(scheduler, options.SchedulerInterval);
        if (Adapter.Schedulers is [var followed] && followed.Fit(RunLengthOf(_request), hasEpochs: true) is { } problem)
        {
            Adapter.Dispose();
            throw new ArgumentException(problem, nameof(options));
        }
    }

    /// <summary>The underlying adapter. Pass it to <see cref="TorchCheckpoint"/>, but do not call its methods for steps.</summary>
    public DpwaTorchAdapter Adapter { get; }

    /// <summary>The rank of this worker, from 0 to <see cref="WorldSize"/> - 1.</summary>
    public int Rank => Adapter.Rank;

    /// <summary>The number of workers in the run, on all machines.</summary>
    public int WorldSize => Adapter.WorldSize;

    /// <summary>
    /// true on the worker that should write checkpoints and logs, which is the lowest rank whose steps advance; otherwise, false. After the
    /// final merge, it is true on the worker that saves the model.
    /// </summary>
    public bool IsMain => _result?.Saves ?? (_hasStarted ? _isMain : Rank == 0);

    /// <summary>true once the run has ended and the model is the merged one; otherwise, false.</summary>
    public bool IsDone => _result is not null;

    /// <summary>The global step and epoch, and the loss, samples and tokens of all workers, as of this worker's last step.</summary>
    public RunMetrics Metrics => Started()._metrics;

    /// <summary>
    /// The epoch that the next loop over the loader trains on, starting at 0. A worker that resumes or joins late starts later.
    /// </summary>
    public int Epoch => Started()._epoch;

    /// <summary>
    /// The epochs of the run, from the current one until the run has ended. Epochs that the other workers have completed in the meantime
    /// are skipped. Leaving the loop over the loader ends this worker's epoch.
    /// </summary>
    /// <exception cref="InvalidOperationException">An iteration has taken no step, so the loop would never end.</exception>
    public IEnumerable<int> Epochs
    {
        get
        {
            while (!Started().IsDone && _epoch <= LastEpoch)
            {
                int epoch = _epoch;
                long before = StepsTaken;
                yield return epoch;
                if (StepsTaken == before && !IsDone)
                    throw NoSteps();
            }
        }
    }

    /// <summary>The number of steps that this worker has taken since it joined.</summary>
    public long StepsTaken { get; private set; }

    private protected IBatchSource Data { get; }

    private protected DpwaConnection Connection => Adapter.Connection;

    private TrainingLoop Loop => Connection.Worker.Loop;

    private int LastEpoch => _request.Unit == LengthUnit.Epochs ? (int)_request.Length - 1 : int.MaxValue;

    private int EpochOfRun => Math.Min((int)(_metrics.Epoch + 1e-9), IsDone ? int.MaxValue : LastEpoch);

    /// <summary>Joins the run that the launcher describes, to train on a <c>DataLoader</c>. Without a launcher, it trains alone.</summary>
    /// <param name="net">The model, with its final shapes, element types and device.</param>
    /// <param name="optimizer">The model's optimizer.</param>
    /// <param name="loader">A loader over the whole data set, with this worker's batch size. Workers may use different batch sizes.</param>
    /// <param name="epochs">The passes over the data by all workers together. Pass either this or <paramref name="steps"/>.</param>
    /// <param name="steps">The average number of optimizer steps per worker.</param>
    /// <param name="options">The scheduler and further settings; null for the defaults.</param>
    /// <exception cref="ArgumentException">
    /// The length of the run is missing or given twice, the scheduler's interval is unclear, or a tensor cannot be averaged.
    /// </exception>
    /// <exception cref="DpwaConfigurationException">The configuration is invalid.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    public static DpwaTraining<TBatch> Join<TSample, TBatch>(
        nn.Module net, OptimizerHelper optimizer, DataLoader<TSample, TBatch> loader, int? epochs = null, long? steps = null,
        DpwaTrainingOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(loader);
        return new(net, optimizer, LoaderSource.Of(loader), epochs, steps, options ?? new());
    }

    /// <summary>Joins the run that the launcher describes, to train on ready-made batches, which are not shuffled or disposed.</summary>
    /// <param name="batches">The batches of an epoch, the same on every worker. In a loop, no other follows the last one.</param>
    /// <inheritdoc cref="Join{TSample, TBatch}" path="/*[not(self::summary or @name='loader')]"/>
    public static DpwaTraining<TBatch> Join<TBatch>(
        nn.Module net, OptimizerHelper optimizer, IReadOnlyList<TBatch> batches, int? epochs = null, long? steps = null,
        DpwaTrainingOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(batches);
        return new(net, optimizer, new ListSource<TBatch>(batches), epochs, steps, options ?? new());
    }

    /// <summary>Joins the run that the launcher describes, to train on a stream. Each batch is a list of its items.</summary>
    /// <remarks>
    /// Each enumeration of the stream is an epoch, and must yield the same items on every worker. With at least as many shards as
    /// workers, each worker reads only its own, until it has to help another one. Otherwise, every worker reads the whole stream, and
    /// keeps some dozen batches per worker in memory. Prefer items that are plain data, and create tensors from the batch.
    /// </remarks>
    /// <param name="shards">The parts of the stream, such as files, in the same order on every worker. There may be just one.</param>
    /// <param name="batchSize">This worker's batch size.</param>
    /// <inheritdoc cref="Join{TSample, TBatch}" path="/*[not(self::summary or @name='loader')]"/>
    public static DpwaTraining<IReadOnlyList<TItem>> JoinStream<TItem>(
        nn.Module net, OptimizerHelper optimizer, IReadOnlyList<IEnumerable<TItem>> shards, int batchSize, int? epochs = null,
        long? steps = null, DpwaTrainingOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(shards);
        var source = new StreamSource<TItem, IReadOnlyList<TItem>>(shards, batchSize, items => [items]);
        return new(net, optimizer, source, epochs, steps, options ?? new());
    }

    /// <summary>Returns the multiple of <paramref name="steps"/> that the run has passed in this worker's last step, or null.</summary>
    /// <remarks>
    /// Use it where you would test <c>step % steps == 0</c>. A fast worker takes several steps for each global step, and a slow one may
    /// pass several multiples at once, of which it gets the last.
    /// </remarks>
    /// <exception cref="ArgumentOutOfRangeException"><paramref name="steps"/> is less than 1.</exception>
    public long? Every(long steps)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(steps, 1);
        long multiple = (long)(_metrics.Step + 1e-6) / steps * steps;
        return multiple > _stepBefore + 1e-6 ? multiple : null;
    }

    /// <inheritdoc cref="Step(double, long)"/>
    public UpdateResult Step(Tensor loss, long tokens = 0)
    {
        ArgumentNullException.ThrowIfNull(loss);
        return Step(loss.ToDouble(), tokens);
    }

    /// <summary>Steps the optimizer, and averages the model with peers. Call it in place of <c>optimizer.step()</c>.</summary>
    /// <remarks>After the final merge, it does nothing.</remarks>
    /// <param name="loss">The mean loss of the step, which the learning-rate factor follows, and <see cref="Metrics"/> shows.</param>
    /// <param name="tokens">The number of tokens in the step's batches, for <see cref="Metrics"/>.</param>
    /// <returns>The outcome of the exchange. A failure of a peer is reported here and never thrown.</returns>
    /// <exception cref="InvalidOperationException">
    /// No batch has come from the loader yet, or the steps have more batches than <see cref="DpwaTrainingOptions.Accumulation"/>.
    /// </exception>
    public UpdateResult Step(double loss = double.NaN, long tokens = 0)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(tokens);
        if (IsDone)
            return new() { Outcome = UpdateOutcome.Skipped };
        CheckBatches();
        BeginStep();
        _optimizer.Step(_scale);
        Loop.AddTokens(tokens);

        // A step without a new batch trains on those that the loop has read ahead, which have counted as skipped.
        if (_batches == 0 || _batches > _accumulation)
            Loop.Skip((_batches - _accumulation) * (_request.Batch / _accumulation));
        UpdateResult result = Adapter.UpdateWait(_loss = loss);
        _isInStep = false;
        _batches = 0;
        _stepBefore = _metrics.Step;
        StepsTaken++;
        UpdateProgress();
        return result;
    }

    /// <summary>Ends the loops of all workers, for example for early stopping. Each then calls <see cref="Finish"/> as usual.</summary>
    /// <param name="reason">The reason, which appears in every worker's summary.</param>
    public void Stop(string? reason = null)
    {
        if (!Started().IsDone)
            Connection.Stop(reason);
        Finish();
    }

    /// <summary>Completes the run. If this worker has left its loop early, it waits while the others train on.</summary>
    /// <returns>The result of the final merge, with which you save the model. Further calls return the same result.</returns>
    public MergeResult Finish()
    {
        if (Started()._result is { } known)
            return known;
        _result = Adapter.FinalMerge();
        _metrics = Connection.Metrics;
        return _result;
    }

    /// <summary>Disconnects from the other workers. Without a final merge, they continue the run without this one.</summary>
    public void Dispose()
    {
        Data.Dispose();
        Adapter.Dispose();
        GC.SuppressFinalize(this);
    }

    /// <summary>Yields once for each batch of an epoch, before it is drawn: true if it is the one that has been held back.</summary>
    private protected IEnumerable<bool> Iterations()
    {
        // The batches of an earlier loop that took no step were only looked at.
        Started().Loop.Discard(includingConsumed: true);
        int epoch = _epoch;
        long before = StepsTaken;
        _batches = 0;
        try
        {
            while (!IsDone && !Loop.IsComplete && (StepsTaken == before || EpochOfRun <= epoch))
            {
                if (++_batches > MaxMissedSteps * _accumulation)
                    throw NoSteps();
                BeginStep();
                yield return false;
            }

            // Each held batch fills a whole step, so that the pass ends with one.
            while (!IsDone && Loop.Held > 0)
            {
                Loop.Skip(-1, isHeld: true);
                BeginStep();
                for (int part = 0; part < _accumulation; part++)
                {
                    _batches++;
                    yield return true;
                }
            }

            // The program may have skipped the held batch, whose step would have ended the run.
            if (Loop.IsComplete)
                Finish();
        }
        finally
        {
            _epoch = Math.Max(StepsTaken > before ? epoch + 1 : epoch, EpochOfRun);
        }
    }

    private static DpwaConnection Launch(IParameterSet parameters, DpwaTrainingOptions options)
    {
        return new(WorkerInfo.Find(found => FromFirst(options.Configure?.Invoke(found) ?? found)), parameters);

        static DpwaOptions FromFirst(DpwaOptions own) =>
            own.Bootstrap == BootstrapSource.Peer ? own with { Bootstrap = BootstrapSource.First } : own;
    }

    private static InvalidOperationException NoSteps() => new(
        "The loop takes batches from Dpwa's loader, but no steps. Call training.Step(loss) in place of optimizer.step(). To evaluate on "
            + "the training data, use your own loader.");

    private RunLength RunLengthOf(PlanRequest request)
    {
        bool isCommon = request.Data is DataKind.Divided or DataKind.Stream;
        double parts = isCommon ? request.WorkersPerStep ?? WorldSize : 1;
        double perEpoch = (double)request.Samples / request.Batch / parts;
        return request.Unit == LengthUnit.Epochs
            ? new(Math.Ceiling(request.Length * perEpoch), request.Length, parts, _accumulation)
            : new(request.Length, perEpoch > 0 ? request.Length / perEpoch : 0, Stretch: 1, _accumulation);
    }

    /// <summary>Starts the run. This happens as late as possible, so that the program can load a checkpoint first.</summary>
    private DpwaTraining Started()
    {
        if (_hasStarted)
            return this;
        _hasStarted = true;
        Connection.Worker.BeginPlan(_request);
        IEnumerable<Fingerprint> data = Data.Describe(Connection);
        if (WorldSize > 1)
            Connection.Worker.Entry.Experiment.Set(_fingerprints().Concat(data));
        _rates.Publish();
        UpdateProgress();
        (_stepBefore, _epoch) = (_metrics.Step, EpochOfRun);
        if (WorldSize > 1)
            Reseed();
        return this;
    }

    /// <summary>Gives each worker its own random numbers, also after all have loaded one checkpoint or one has restarted.</summary>
    private void Reseed()
    {
        using Tensor drawn = randint(int.MaxValue, [1], ScalarType.Int64);
        random.manual_seed((drawn.item<long>() + 10_007L * Rank + 1_000_003 * (long)_metrics.Step) & uint.MaxValue);
    }

    private void UpdateProgress()
    {
        bool continues = Connection.Worker.Continues(Timeout.InfiniteTimeSpan)!.Value;
        RunMetrics now = Connection.Metrics;
        long steps = Loop.PlannedSteps;
        _metrics = steps > 0 ? now with { Step = Math.Min(now.Step, steps - 1) } : now;
        _scale = Loop.Scale(_optimizer.Kind, _factorSource);
        _isMain = Connection.IsMain;
        if (!continues)
            Finish();
    }

    private void BeginStep()
    {
        if (_isInStep)
            return;
        _isInStep = true;
        Adapter.UpdateSend(_loss);
        _rates.TakeCopy();
        _rates.Publish();
    }

    private void CheckBatches()
    {
        if (StepsTaken == 0 && _batches == 0)
        {
            throw new InvalidOperationException(
                "Step was called, but no batch has come from Dpwa's loader, so every worker would train on the whole data set. Iterate "
                    + "over training.Loader.");
        }

        _excess = (_batches, _batches <= _accumulation ? 0 : _batches == _excess.Batches ? _excess.Steps + 1 : 1);
        if (_excess.Steps == SteadySteps)
        {
            throw new InvalidOperationException(
                $"Each step uses {_batches} batches, but Accumulation is {_accumulation}, so epochs and schedules would have the wrong "
                    + $"length. Set Accumulation = {_batches} in the options.");
        }
    }
}

/// <summary>A <see cref="DpwaTraining"/> with its loader.</summary>
/// <typeparam name="TBatch">The type of a batch.</typeparam>
public sealed class DpwaTraining<TBatch> : DpwaTraining
{
    internal DpwaTraining(
        nn.Module net, OptimizerHelper optimizer, IBatchSource<TBatch> data, int? epochs, long? steps, DpwaTrainingOptions options)
        : base(net, optimizer, data, epochs, steps, options)
    {
    }

    /// <summary>
    /// This worker's batches of the current epoch. Iterate over it once for each of the <see cref="DpwaTraining.Epochs"/>.
    /// </summary>
    /// <remarks>
    /// An epoch ends when the workers together have read the data, so a fast worker gets more batches than a slow one. After the final
    /// merge, there are no batches.
    /// </remarks>
    public IEnumerable<TBatch> Loader =>
        Iterations().SelectMany(isHeld => isHeld ? [((ListSource<TBatch>)Data).Last] : ((IBatchSource<TBatch>)Data).Next(Connection));
}
