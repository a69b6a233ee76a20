using System.Numerics;
using Dpwa.Configuration.Launchers;
using Dpwa.Discovery;
using Dpwa.FinalMerge;
using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Tensors;
using Dpwa.Training;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.Logging;

namespace Dpwa.Hosting;

/// <summary>
/// The engine's interface to <see cref="DpwaConnection"/>, to TorchSharp and to the C interface. It has the calls of a training loop, in
/// the order in which the loop makes them.
/// </summary>
/// <remarks>
/// <code>
/// Start, Bind, BeginPlan, Enter
/// report = Step()
/// while (report.Continues)
///     BeginStep(); draw from Batches; train; report = Step(input)
/// Merge, Dispose
/// </code>
/// <para>
/// With the original's two calls, the program ends the step itself: <see cref="NextBatch"/>, <see cref="BeginStep"/>, train,
/// <see cref="EndStep"/>.
/// </para>
/// <para>
/// A call with a <c>limit</c> returns null or false when that expires, and continues when it is repeated, so that Python can handle Ctrl-C
/// in between. A <c>timeout</c> spans all those repetitions.
/// </para>
/// </remarks>
internal sealed class Worker : IDisposable, IAsyncDisposable
{
    // The names of the calls that can be left unfinished.
    private const string Joining = "The state transfer";
    private const string Merging = "The final merge";
    private const string Saving = "The save";

    private readonly WorkerAddress _self;
    private readonly DpwaOptions _options;
    private readonly TrainingSeries _series;
    private readonly WorkerRuntime _runtime;
    private readonly WorkerParts _parts;
    private readonly JoinRefusals _refusals;
    private readonly CallGuard _guard;
    private readonly WaitUntil _block;

    /// <summary>The file through which <c>dpwa status</c> finds this run, or null.</summary>
    private PublishedConfig? _runFile;
    private bool _hasAskedForModel;
    private bool _isPlanNew;
    private long? _waitingSince;

    /// <summary>Starts to listen on any network. The optional arguments replace the threads, runs and rank of this process.</summary>
    public Worker(
        string name, DpwaOptions options, INetwork network, IWaiter? waiter = null, TrainingSeries? series = null, DataShard? shard = null)
    {
        options.Validate();
        _series = series ?? TrainingSeries.OfThisProcess;
        if (_series.TrialFolder is not null)
            options = TrialWorker.Isolate(options, name);
        if (_series.Pulled is not null)
            options = PulledModel.Isolate(options, name);
        _self = options.Worker(name);
        _options = options;
        if (options.Discovery is { Folder: { } folder })
            FolderDiscovery.Reserve(folder, name);
        StopSignal.HandleSignalsAsInit();

        WorkerStart start = _series.Next(options, _self, shard ?? DataShard.Of(options, name));
        _runtime = new WorkerRuntime(_self, options, network, start, waiter ?? new ThreadWaiter());
        _parts = _runtime.Parts;
        _refusals = _parts.CreateRefusals();
        _guard = new CallGuard(release: () => _runtime.Steps?.Dispose());
        _block = _parts.Waiter.Block;
        View = new TrainingView(_runtime);
        Program = new ProgramState(_parts.Handover, _parts.Heartbeats, _parts.Sessions, () => _parts.Model!.Supply);
        Checkpoints = new WorkerCheckpoints(_parts.Heartbeats, _parts.Ledgers, _parts.Handover, _guard);
    }

    /// <summary>What this worker knows about the run now.</summary>
    public TrainingView View { get; }

    /// <summary>What the program tells its peers about itself, and what it gets from them.</summary>
    public ProgramState Program { get; }

    /// <summary>The worker's part of the program's checkpoints.</summary>
    public WorkerCheckpoints Checkpoints { get; }

    /// <summary>The batches of the plan.</summary>
    /// <exception cref="InvalidOperationException">No plan has begun, which only a caller of the C interface can forget.</exception>
    public BatchQueue Batches =>
        Loop.Plan.Request is null ? throw new InvalidOperationException("Call dpwa_begin_plan first.") : Loop.Batches;

    /// <summary>The model of a program that lends a vector in each call; null if it has a parameter set.</summary>
    public FlatVector? Vector { get; private set; }

    /// <summary>The log for important messages.</summary>
    public ILogger Log => _runtime.Log;

    /// <summary>Whether a step has begun, and not ended.</summary>
    public bool IsInStep { get; private set; }

    private TrainingLoop Loop => _parts.Loop;

    /// <summary>The steps of the method. The model must be known.</summary>
    private StepCoordinator Steps => _runtime.Steps!;

    private TrainingSession Session => _parts.Sessions.Current;

    private PostMergeDuties? Ended => Session.Ended;

    private TimeProvider Time => _parts.Waiter.Time;

    /// <summary>Whether this worker still has to check if a peer has a model that is further ahead.</summary>
    private bool NeedsModel => _options.Bootstrap != BootstrapSource.None && (!_hasAskedForModel || FollowsSaver);

    /// <summary>Whether the next step begins another run, and only a peer has the final model of the last one.</summary>
    private bool FollowsSaver => (Ended?.OtherSaver ?? Session.LastSaver) is not null;

    /// <summary>Starts a worker of a configuration on sockets.</summary>
    public static Worker Start(string name, DpwaOptions options) => Listen(name, options, shard: null, localRank: 0);

    /// <summary>Starts the worker that a launcher or a token describes, on sockets.</summary>
    public static Worker Start(WorkerInfo info)
    {
        Worker worker = Listen(info.Name, info.Options, info.Shard, info.LocalRank);
        worker._runFile = PublishedConfig.TryWrite(info.RunFile, info.Options);

        // Always reported, so that a program that should have peers does not train alone unnoticed.
        if (info is { WorldSize: 1, Options.Discovery: null })
            worker.Log.TrainsAlone(info.Description);
        else
            worker.Log.Identified(info.Description);
        ReservedGpus.WarnIfReplaced(new(), worker.Log);
        return worker;
    }

    /// <summary>Repeats a call with a limit until it has a result. Returns null if it is canceled first.</summary>
    public static T? Repeat<T>(Func<TimeSpan, T> call, CancellationToken ct)
    {
        T? result = default;
        while (result is null && !StopSignal.Cancels(ct))
            result = call(StopSignal.LimitFor(ct));
        return result;
    }

    /// <summary>Sets the live model, once. With null, it is the <see cref="Vector"/>. If that fails, the worker shuts down.</summary>
    public void Bind(IParameterSet? model)
    {
        try
        {
            if (model is null)
                Vector = new FlatVector(BindLayout);
            else
                BindLayout(model);
        }
        catch
        {
            // The user's parameter set or method has failed, and the worker already holds its port.
            Dispose();
            throw;
        }
    }

    /// <inheritdoc cref="StepCoordinator.WeightsLoaded"/>
    public void WeightsLoaded()
    {
        // Before the first step, the call would read the model, but a vector is not available now.
        if (Vector is not null && _runtime.Steps is not { WeightsLoadedReadsModel: false })
            return;
        using CallGuard.Scope call = _guard.Enter();
        Steps.WeightsLoaded();
    }

    /// <inheritdoc cref="StepCoordinator.RestoreIfNotFinite"/>
    public bool RestoreIfNotFinite()
    {
        using CallGuard.Scope call = _guard.Enter();
        return Steps.RestoreIfNotFinite();
    }

    /// <inheritdoc cref="Methods.IMethod.TryUndoChanges"/>
    public bool TryUndoChanges()
    {
        using CallGuard.Scope call = _guard.Enter();
        return _parts.Model!.Method.TryUndoChanges();
    }

    /// <summary>Declares the plan of a loop. After a final merge, that begins a new run.</summary>
    public void BeginPlan(PlanRequest request)
    {
        using CallGuard.Scope call = _guard.Enter();
        LeaveEndedRun();
        _parts.Sessions.BeginNextIfEnded();
        Loop.Begin(request);
        _parts.Rejections.Begin();
        _isPlanNew = true;
        if (request.StepsDone > 0)
            Checkpoints.ImportSteps(request.StepsDone);
    }

    /// <inheritdoc cref="JoinCoordinator.FindRunAsync"/>
    public bool? FindRun(TimeSpan limit)
    {
        using CallGuard.Scope call = _guard.Enter();
        if (!NeedsModel || _parts.Start.Pulled is not null)
            return NeedsModel;
        _runtime.WaitForDiscovery(_options.Timeout, _options.Timeout);
        return ResultOf(Steps.Join.FindRunAsync(_block, limit));
    }

    /// <summary>Enters the run before the first step, which otherwise does that. A late worker copies a peer's model.</summary>
    public BootstrapResult? Enter(TimeSpan limit)
    {
        BootstrapResult? result = JoinIfNeeded(limit);
        if (result is not null)
            Loop.Progress.Refresh();
        return result;
    }

    /// <summary>Copies the model of a peer that is already training.</summary>
    /// <param name="timeout">How long to wait without any progress.</param>
    /// <param name="limit">The limit of this call.</param>
    /// <param name="isOptional">true to copy only a model that is far ahead, and not to wait for peers that have not started.</param>
    public BootstrapResult? Join(TimeSpan? timeout, TimeSpan limit, bool isOptional = false)
    {
        using CallGuard.Scope call = _guard.Enter(Joining);
        if (_guard.Unfinished is null)
            PrepareJoin();

        long start = BeginOrContinueWait();
        TimeSpan longest = timeout ?? (isOptional ? _options.Timeout : _parts.Endpoint.Deadline);
        BootstrapResult? result = null;
        bool knowsPeers = _runtime.WaitForDiscovery(longest - Time.GetElapsedTime(start), limit);
        if (knowsPeers)
            result = ResultOf(Steps.Join.JoinAsync(longest, isOptional, _block, limit));
        _guard.Unfinished = result is null ? Joining : null;
        if (result is not { } joined)
            return null;

        _waitingSince = null;
        joined = Steps.Pulled?.Enter() ?? joined;
        _refusals.ThrowIfRefused(joined);
        _hasAskedForModel = true;
        if (!joined.HasModel && !isOptional)
            Log.NotBootstrapped(joined.Reason!);
        return joined with { Waited = Time.GetElapsedTime(start) };
    }

    /// <summary>Ends the step that is under way, if there is one, and reports whether and how to take the next.</summary>
    /// <param name="input">What the program has done since the last call. A repetition must not count it again.</param>
    /// <param name="limit">The limit of this call.</param>
    public StepReport? Step(in StepInput input, TimeSpan limit)
    {
        Loop.Batches.Count(input.Consumed, input.Counted, input.Tokens);
        _parts.Sessions.Role.HasTracker = input.HasTracker;
        UpdateResult? update = null;
        if (IsInStep)
        {
            update = EndStep(input.Loss, limit);
            if (update is null)
                return null;
        }

        if (!TryEnter(limit))
            return null;
        return new StepReport
        {
            Update = update,
            Continues = Loop.Continues(Session.Watch),
            Scale = Scale(input.Optimizer, input.Scaling, input.Slope),
            IsMain = View.IsMain,
            StandsIn = _parts.Sessions.Role.IsTemporary,
            RelativeSize = View.RelativeSize,
            HasSchedules = _parts.Handover.HasSchedules,
        };
    }

    /// <summary>Returns the shuffled indices for the next step; none at the end of the run. A plan without samples has only 0.</summary>
    public T[]? NextBatch<T>(TimeSpan limit)
        where T : IBinaryInteger<T>
    {
        BatchQueue batches = Batches;
        PlanRequest request = Loop.Plan.Request!;

        // Only the first batch enters the run. A vector can be replaced only in a call that lends it, so its first step does that.
        bool entersRun = _isPlanNew && Vector is null;
        if (entersRun && !TryEnter(limit))
            return null;
        bool continues = Loop.Continues(Session.Watch);
        if (_isPlanNew && !continues && !View.IsEnding && request.Length > 0)
            _runtime.Log.Once("empty loop")?.LoopIsEmpty();
        _isPlanNew = false;
        if (!continues)
            return [];

        DrawnBatch batch = batches.Draw(request.Batch);
        batches.Consume();
        return request.Samples == 0 ? [T.Zero] : batch.IndicesIn<T>(request.Samples);
    }

    /// <summary>Begins a step and its exchange. Before the first, a late worker copies a peer's model.</summary>
    public bool BeginStep(double loss, TimeSpan limit)
    {
        if (Vector is null && JoinIfNeeded(limit) is null)
            return false;

        using CallGuard.Scope call = _guard.Enter();
        LeaveEndedRun();
        _refusals.ThrowIfRefused(Steps.Pulled is null ? default : PulledJoin.NoStep);
        _parts.Rejections.Enter();
        _parts.Keys.BeginStep();
        _waitingSince = null;
        _runtime.CountSend();
        Steps.BeginStep(loss);
        IsInStep = true;
        _parts.Start.Memory?.NoteProgress(_parts.Heartbeats.Id.Number, View.Progress ?? 0);
        return true;
    }

    /// <inheritdoc cref="TrainingLoop.Scale"/>
    public OptimizerScale Scale(OptimizerKind optimizer, ScalingMode mode, Slope? slope = null) => Loop.Scale(optimizer, mode, slope);

    /// <summary>Ends a step: enters it into the ledger, and lets the method change the live model.</summary>
    public UpdateResult? EndStep(double loss, TimeSpan limit) => ResultOf(EndStepAsync(loss, _block, limit));

    /// <summary>Sets whether the status shows that the program is evaluating. The end of a step resets that.</summary>
    public void SetEvaluating(bool isEvaluating)
    {
        _runtime.IsEvaluating = isEvaluating;
        _parts.Trial?.SetEvaluating(isEvaluating);
    }

    /// <summary>Sets the evaluation that the status shows.</summary>
    public void ReportEvaluation(Evaluation evaluation) => _runtime.Evaluation = evaluation;

    /// <summary>Ends the training for all workers; see <see cref="StopRequest"/>.</summary>
    public void Stop(string? reason, bool suspends) =>
        _parts.Heartbeats.Publish(new StopRequest(_self.Name, reason ?? "its program requested the stop", suspends));

    /// <summary>Ends the run on this worker; see <see cref="DpwaConnection.FinalMerge(double, TimeSpan?, CancellationToken)"/>.</summary>
    public MergeResult Merge(TimeSpan? timeout, CancellationToken ct)
    {
        // Without a step, this worker has no work to hand over, and its weights must not replace a saved model.
        bool hasNoWork = !Steps.HasTrained || _guard.Unfinished == Joining;
        if (hasNoWork && StopSignal.Cancels(ct))
            return new(_self.Name, saving: null) { HasFinalModel = false, Summary = new() { Outcome = RunOutcome.Left } };
        MergeResult? result = null;
        while (result is null)
            result = Merge(timeout, StopSignal.LimitFor(ct), isLeaving: StopSignal.Cancels(ct));
        ThrowIfEndWasMissed();
        result.Cancellation = ct;
        return result;
    }

    /// <summary>Continues the final merge. <paramref name="isLeaving"/> may become true in any of the repeated calls.</summary>
    public MergeResult? Merge(TimeSpan? timeout, TimeSpan limit, bool isLeaving = false)
    {
        using CallGuard.Scope call = _guard.Enter(Merging);
        IsInStep = false;
        _parts.Trial?.End();
        _parts.Start.Pulled?.HasEnded = true;
        if (_guard.Unfinished is null)
            LeaveEndedRun();
        Loop.Progress.Refresh();
        EndRequest request = Steps.Merge.RequestFor(timeout, isLeaving);
        MergeResult? result = ResultOf(Steps.Merge.MergeAsync(request, _block, limit));
        _guard.Unfinished = result is null ? Merging : null;
        if (result is null)
            return null;

        PostMergeDuties ended = Ended!;
        if (ended.End.CutOffFrom is [_, ..] peers)
            throw Steps.Rescue.Save(peers);
        result.TakeFinalModel = () => TryTakeFinalModel(Timeout.InfiniteTimeSpan);
        result.KeepFinalModel = () => KeepFinalModel(ended);
        return result;
    }

    /// <inheritdoc cref="MergeCoordinator.TryTakeFinalModel"/>
    public bool TryTakeFinalModel(TimeSpan limit)
    {
        using CallGuard.Scope call = _guard.Enter(Saving);
        bool isDone = Steps.Merge.TryTakeFinalModel(limit);
        _guard.Unfinished = isDone ? null : Saving;
        return isDone;
    }

    /// <inheritdoc cref="PostMergeDuties.KeepFinalModel"/>
    public void KeepFinalModel() => KeepFinalModel(Ended);

    /// <inheritdoc cref="PostMergeDuties.ReleaseStandbys"/>
    public void ReleaseStandbys(bool trainsAgain) => Ended?.ReleaseStandbys(trainsAgain);

    /// <inheritdoc cref="PostMergeDuties.LingerAsync"/>
    /// <remarks>Closing the worker does this too, unless the caller has tried it and given up.</remarks>
    public bool TryLinger(TimeSpan limit) => Ended is not { } ended || ResultOf(ended.LingerAsync(_block, limit));

    /// <summary>Tells the peers that this worker shuts down, and ends its connections.</summary>
    public ValueTask DisposeAsync() => CloseAsync(_parts.Waiter.WaitAsync, static task => task);

    /// <summary>Does the same as <see cref="DisposeAsync"/>, without the thread pool.</summary>
    public void Dispose() => CloseAsync(_block, Block).AsTask().Wait();

    /// <inheritdoc cref="DpwaConnection.AddSamples"/>
    public void AddSamples(long count) => _runtime.StepHistory.AddSamples(count);

    /// <inheritdoc cref="DpwaConnection.AddPeer"/>
    public void AddPeer(WorkerAddress peer)
    {
        (_options with { Workers = [peer] }).Validate();
        _parts.Endpoint.AddPeer(peer);
    }

    /// <inheritdoc cref="DpwaConnection.RemovePeer"/>
    public bool RemovePeer(string name) => _parts.Endpoint.RemovePeer(name);

    private static Worker Listen(string name, DpwaOptions options, DataShard? shard, int localRank)
    {
        ArgumentNullException.ThrowIfNull(name);
        ArgumentNullException.ThrowIfNull(options);
        var worker = new Worker(name, options, new SocketHost(options, name), shard: shard);

        // The workers that a launcher starts on one machine inherit the same variables.
        if (localRank == 0)
            KnownVariables.WarnOnce(options.ClusterKey, worker.Log);
        return worker;
    }

    private static ValueTask Block(ValueTask task)
    {
        task.AsTask().Wait();
        return default;
    }

    /// <summary>Returns the result of an asynchronous call that used a blocking wait, and so has completed synchronously.</summary>
    private static T ResultOf<T>(ValueTask<T> call) => call.IsCompleted
        ? call.Result
        : throw new InvalidOperationException("Internal error: a blocking call returned before its result was ready.");

    /// <summary>Returns the timestamp of the first of the repeated calls that make up a wait.</summary>
    private long BeginOrContinueWait() => _waitingSince ??= Time.GetTimestamp();

    private void BindLayout(IParameterSet model)
    {
        using CallGuard.Scope call = _guard.Enter();
        _runtime.Bind(model);
    }

    private BootstrapResult? JoinIfNeeded(TimeSpan limit) =>
        NeedsModel ? Join(timeout: null, limit, isOptional: true) : default(BootstrapResult);

    private void PrepareJoin()
    {
        if (Steps.HasTrained && !FollowsSaver)
        {
            throw new InvalidOperationException(
                "Training has already started. Copy a peer's model before the first step of a new worker.");
        }

        if (!_hasAskedForModel)
            Steps.Rescue.Restore();
    }

    /// <summary>Makes sure that this worker is in the run, and may stay. Before the first step, a late one copies a peer's model.</summary>
    private bool TryEnter(TimeSpan limit)
    {
        if (JoinIfNeeded(limit) is null)
            return false;
        _refusals.ThrowIfRefused();
        _parts.Rejections.Enter();
        Session.Watch.Begin();
        return true;
    }

    private async ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        using CallGuard.Scope call = _guard.Enter();
        if (_runtime.Steps is not { } steps)
            return StepResults.Nothing();
        long start = BeginOrContinueWait();
        if (await steps.EndStepAsync(loss, wait, limit).ConfigureAwait(false) is not { } ended)
            return null;

        IsInStep = false;
        _waitingSince = null;
        UpdateResult result = ended with { Waited = Time.GetElapsedTime(start) };
        _runtime.CountWait(result, loss);
        _parts.Trial?.Stepped();
        return result;
    }

    private void KeepFinalModel(PostMergeDuties? ended)
    {
        try
        {
            using CallGuard.Scope call = _guard.Enter();
            Steps.Pulled?.UndoChanges();
            ended?.KeepFinalModel();
        }
        catch (InvalidOperationException)
        {
            // The program has closed the worker, or has converted or freed its tensors. The merged model remains, and the save must go on.
        }
    }

    /// <summary>Waits for the peers that need the last run's final model. Training never waits for the relay.</summary>
    private void LeaveEndedRun()
    {
        ThrowIfEndWasMissed();
        Ended?.Offer.Withdraw();
        TryLinger(Timeout.InfiniteTimeSpan);
    }

    /// <summary>It throws in later calls too, because a <c>finally</c> block could otherwise merge alone and save.</summary>
    private void ThrowIfEndWasMissed()
    {
        if (Ended is not { Result.HasMissedEnd: true })
            return;
        var ended = DpwaJoinException.MissedEnd();
        UncaughtErrors.ExitQuietlyOn(ended);
        throw ended;
    }

    private async ValueTask CloseAsync(WaitUntil wait, WaitForTask finish)
    {
        if (!_guard.TryBeginClose())
            return;
        if (Ended is { HasLingered: false } ended)
            await ended.LingerAsync(wait, Timeout.InfiniteTimeSpan).ConfigureAwait(false);
        _runFile?.Dispose();
        bool hasEndedRun = Ended is { EndsRun: true };
        if (hasEndedRun || _runtime.Steps is { HasTrained: true })
            _series.Closed(_options, _self, _parts.Heartbeats.Id, hasEndedRun, Ended?.OtherSaver);
        await _runtime.CloseAsync(wait, finish).ConfigureAwait(false);
        _guard.EndClose();
    }
}
