using System.Net;
using Dpwa.Checkpoints;
using Dpwa.Configuration.Launchers;
using Dpwa.Discovery;
using Dpwa.FinalMerge;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Relays;
using Dpwa.Replication;
using Dpwa.Training;
using Dpwa.Transport.Rpc;
using Microsoft.Extensions.Logging;

namespace Dpwa.Hosting;

/// <summary>
/// The calls of a training loop, in the order in which it makes them: join, step, merge and close. The public API, the TorchSharp adapter
/// and the C interface are facades over this class.
/// </summary>
/// <remarks>
/// A call with a <c>limit</c> returns null or false when that expires, and continues when it is repeated, so that Python can handle Ctrl-C
/// in between. A <c>timeout</c> spans all those repetitions.
/// </remarks>
internal sealed class Worker : IDisposable, IAsyncDisposable
{
    // The names of the calls that can be left unfinished.
    private const string Joining = "The state transfer";
    private const string Merging = "The final merge";
    private const string Saving = "The save";

    public static readonly TimeSpan LongestWait = TimeSpan.FromDays(10);

    /// <summary>How long the final merge waits for peers after a stop signal.</summary>
    private static readonly TimeSpan TimeToLeave = TimeSpan.FromSeconds(2);

    private readonly WorkerAddress _self;
    private readonly TrainingSeries _series;
    private readonly DiscoveryWatch? _discovery;
    private readonly CallGuard _guard;
    private readonly WaitUntil _block;
    private bool _hasAskedForModel;
    private bool _hasCheckedContinuation;
    private long? _waitingSince;

    /// <summary>Starts to listen for peers. The optional arguments replace the threads, runs and rank of this process.</summary>
    public Worker(
        string name, DpwaOptions options, INetwork network, IWaiter? waiter = null, TrainingSeries? series = null, DataShard? shard = null)
    {
        options.Validate();
        _series = series ?? TrainingSeries.OfThisProcess;
        if (_series.TrialFolder is not null)
            options = TrialWorker.Isolate(options, name);
        _self = options.Worker(name);
        Options = options;
        if (options.Discovery is { Folder: { } folder })
            FolderDiscovery.Reserve(folder, name);
        StopSignal.HandleSignalsAsInit();

        WorkerStart start = _series.Next(options, _self, shard ?? DataShard.Of(options, name));
        Runtime = new(_self, options, network, start, waiter ?? new ThreadWaiter());
        Reporter = new(name, Runtime);
        _guard = new(release: () => Runtime.Steps?.Dispose());
        _block = Runtime.Waiter.Block;
        if (options.Discovery is { Gossip: null } discovery)
            _discovery = WatchPeers(discovery);
    }

    public DpwaOptions Options { get; }

    public WorkerRuntime Runtime { get; }

    public StepReporter Reporter { get; }

    /// <summary>The file through which <c>dpwa status</c> finds this run, or null. It is removed when the worker shuts down.</summary>
    public PublishedConfig? RunFile { get; set; }

    public WorkerParts Parts => Runtime.Parts;

    /// <summary>The loop that draws the plan's batches.</summary>
    public TrainingLoop Loop => Parts.Loop;

    /// <summary>The steps of the method. The model must be known.</summary>
    public StepCoordinator Steps => Runtime.Steps!;

    public RunEntry Entry => Parts.Entry;

    /// <inheritdoc cref="RunSession.Ended"/>
    public EndedRun? Ended => Session.Ended;

    /// <summary>The log for important messages.</summary>
    public ILogger Log => Runtime.Log;

    /// <summary>Whether this worker still has to check if a peer has a model that is further ahead.</summary>
    public bool NeedsModel => Options.Bootstrap != BootstrapSource.None && (!_hasAskedForModel || FollowsSaver);

    /// <summary>Whether the next step begins another run, and only a peer has the final model of the last one.</summary>
    private bool FollowsSaver => (Ended?.OtherSaver ?? Session.LastSaver) is not null;

    private RunSession Session => Parts.Sessions.Current;

    private TimeProvider Time => Runtime.Waiter.Time;

    /// <summary>Sets the live model, once.</summary>
    public void Bind(IParameterSet model)
    {
        using CallGuard.Scope call = _guard.Enter();
        Runtime.Bind(model);
    }

    /// <summary>Returns the clock, the step and the ledger. Save them with the model of the same moment, between two steps.</summary>
    public CheckpointState ExportState() => CaptureState().Value;

    /// <inheritdoc cref="RunCheckpoint.Capture"/>
    public Lazy<CheckpointState> CaptureState()
    {
        using CallGuard.Scope call = _guard.Enter();
        return RunCheckpoint.Capture(Parts.History, Parts.Entry);
    }

    /// <summary>Continues from an exported state. Without peers, training goes on bit for bit as if it had not been interrupted.</summary>
    /// <param name="state">The state.</param>
    /// <param name="path">Its file, if that is a <see cref="CheckpointFile"/>; see <see cref="RollbackCheck"/>.</param>
    /// <exception cref="InvalidOperationException">Training has started.</exception>
    /// <exception cref="ArgumentException">A number is out of range. Nothing was changed.</exception>
    public void ImportState(CheckpointState state, string? path = null)
    {
        if (RunCheckpoint.ProblemOf(state) is { } problem)
            throw new ArgumentException($"The worker state is invalid: {problem}.", nameof(state));
        using CallGuard.Scope call = _guard.Enter();
        Runtime.ThrowIfBegun();
        RunCheckpoint.Import(state, Parts.History, Parts.Entry);
        if (path is not null)
            NeighboringCheckpoints.Compare(path, state, Entry.Rollback);
    }

    public CheckpointOrder NewCheckpointOrder() => new(Parts.Heartbeats, Parts.History);

    /// <summary>Changes the hashes of this worker's data that the peers compare; see <see cref="DataCheck"/>.</summary>
    public void DescribeData(Func<DataHashes, DataHashes> change) => Session.Data.Describe(change(Session.Data.Own));

    /// <summary>Declares the plan of a loop. After a final merge, that begins a new run.</summary>
    public void BeginPlan(PlanRequest request)
    {
        using CallGuard.Scope call = _guard.Enter();
        LeaveEndedRun();
        Parts.Sessions.BeginNextIfEnded();
        Loop.Begin(request);
        Parts.Rejections.Begin();
        if (request.StepsDone > 0)
        {
            Entry.Experiment.HasCheckpoint = true;
            Entry.Rollback.LoadSteps(request.StepsDone);
        }
    }

    /// <inheritdoc cref="JoinCoordinator.FindRunAsync"/>
    public bool? FindRun(TimeSpan limit)
    {
        using CallGuard.Scope call = _guard.Enter();
        if (!NeedsModel)
            return false;
        WaitForDiscovery(Options.Timeout, Options.Timeout);
        return ResultOf(Steps.Join.FindRunAsync(_block, limit));
    }

    /// <summary>Tells the peers and the relay about the checkpoints, for the next main process.</summary>
    public void PublishMainState(MainState state)
    {
        Parts.Heartbeats.Publish(state);
        Parts.Model!.Supply.SendMainState();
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
        TimeSpan longest = timeout ?? (isOptional ? Options.Timeout : Parts.Endpoint.Deadline);
        BootstrapResult? result = null;
        bool knowsPeers = WaitForDiscovery(longest - Time.GetElapsedTime(start), limit);
        if (knowsPeers)
            result = ResultOf(Steps.Join.JoinAsync(longest, isOptional, _block, limit));
        if (result is not { } joined)
        {
            _guard.Unfinished = Joining;
            return null;
        }

        _guard.Unfinished = null;
        _waitingSince = null;
        if (joined.Refusal is { } refusal)
            throw Refused(refusal);
        ThrowIfRejected();
        CheckContinuation(joined);
        _hasAskedForModel = true;
        if (!joined.HasModel && !isOptional)
            Runtime.Log.NotBootstrapped(joined.Reason!);
        return joined with { Waited = Time.GetElapsedTime(start) };
    }

    /// <summary>Copies the run's model if this worker still <see cref="NeedsModel"/> and a peer is far ahead.</summary>
    public BootstrapResult? Enter(TimeSpan limit) => NeedsModel ? Join(timeout: null, limit, isOptional: true) : default(BootstrapResult);

    /// <summary>Repeats a call with a limit until it has a result. Returns null if it is canceled first.</summary>
    public static T? Repeat<T>(Func<TimeSpan, T?> call, CancellationToken ct)
        where T : struct
    {
        T? result = null;
        while (result is null && !StopSignal.Cancels(ct))
            result = call(StopSignal.LimitFor(ct));
        return result;
    }

    /// <summary>Returns true if the loop should take another step. Before the first, a late joiner copies a peer's model.</summary>
    public bool? Continues(TimeSpan limit)
    {
        if (Enter(limit) is null)
            return null;
        ThrowIfRejected();
        CheckContinuation(joined: default);
        Parts.Rejections.Enter();
        Parts.Watch.Begin();
        return Loop.Continues(Session.Watch);
    }

    /// <summary>Starts a step. Before the first, a late joiner copies a peer's model.</summary>
    public bool TrySend(double loss, TimeSpan limit)
    {
        bool hasJoined = Enter(limit) is not null;
        if (hasJoined)
            Send(loss);
        return hasJoined;
    }

    /// <summary>Starts a step with the model as it is.</summary>
    public void Send(double loss)
    {
        using CallGuard.Scope call = _guard.Enter();
        LeaveEndedRun();
        ThrowIfRejected();
        CheckContinuation(joined: default);
        Parts.Rejections.Enter();
        _waitingSince = null;
        Reporter.Sent();
        Steps.UpdateSend(loss);
        Parts.Start.Program?.NoteProgress(Parts.Heartbeats.Id.Number, Loop.Progress.Fraction ?? 0);
    }

    /// <summary>Ends a step.</summary>
    public UpdateResult? Wait(double loss, TimeSpan limit) => ResultOf(WaitAsync(loss, _block, limit));

    /// <inheritdoc cref="StepCoordinator.WeightsLoaded"/>
    public void WeightsLoaded()
    {
        using CallGuard.Scope call = _guard.Enter();
        Steps.WeightsLoaded();
    }

    /// <summary>Ends the training for all workers; see <see cref="StopRequest"/>.</summary>
    public void Stop(string? reason, bool suspends) =>
        Parts.Heartbeats.Publish(new StopRequest(_self.Name, reason ?? "its program requested the stop", suspends));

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
        result.Cancellation = ct;
        return result;
    }

    /// <summary>Continues the final merge. <paramref name="isLeaving"/> may become true in any of the repeated calls.</summary>
    public MergeResult? Merge(TimeSpan? timeout, TimeSpan limit, bool isLeaving = false)
    {
        using CallGuard.Scope call = _guard.Enter(Merging);
        Parts.Trial?.End();
        if (_guard.Unfinished is null)
            LeaveEndedRun();
        Loop.Progress.Refresh();
        TimeSpan? longest = Bounded(timeout) ?? DefaultMergeTimeout();

        // A worker that was told to stop has little time left. If all workers were told, they all arrive within moments.
        if (isLeaving && (longest is null || longest > TimeToLeave))
            longest = TimeToLeave;

        // Without a plan, Dpwa cannot tell whether the workers share their data, so each one gets the final model.
        var request = new EndRequest(longest, isLeaving) { WantsModel = Loop.Plan.Request is null };
        MergeResult? result = ResultOf(Steps.Merge.MergeAsync(request, _block, limit));
        _guard.Unfinished = result is null ? Merging : null;
        if (result is not null && Ended!.End.CutOffFrom is [_, ..] peers)
            throw Steps.Rescue.Save(peers);
        result?.TakeFinalModel = () => TryTakeFinalModel(Timeout.InfiniteTimeSpan);
        if (Ended is { } ended)
            result?.KeepFinalModel = () => KeepFinalModel(ended);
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

    /// <inheritdoc cref="EndedRun.LingerAsync"/>
    /// <remarks>Closing the worker does this too, unless the caller has tried it and given up.</remarks>
    public bool TryLinger(TimeSpan limit) => Ended is not { } ended || ResultOf(ended.LingerAsync(_block, limit));

    /// <summary>Tells the peers that this worker shuts down, and ends its connections.</summary>
    public ValueTask DisposeAsync() => CloseAsync(Runtime.Waiter.WaitAsync, static task => task);

    /// <summary>Does the same as <see cref="DisposeAsync"/>, without the thread pool.</summary>
    public void Dispose() => CloseAsync(_block, Block).AsTask().Wait();

    private static ValueTask Block(ValueTask task)
    {
        task.AsTask().Wait();
        return default;
    }

    /// <summary>Returns the result of an asynchronous call that used a blocking wait, and so has completed synchronously.</summary>
    private static T ResultOf<T>(ValueTask<T> call) => call.IsCompleted
        ? call.Result
        : throw new InvalidOperationException("Internal error: a blocking call returned before its result was ready.");

    /// <summary>Clamps a wait to the valid range. Throwing here would cost the program its trained model.</summary>
    private static TimeSpan? Bounded(TimeSpan? wait)
    {
        if (wait is not { } given)
            return null;
        if (given == Timeout.InfiniteTimeSpan)
            return LongestWait;
        return TimeSpan.FromTicks(Math.Clamp(given.Ticks, 0, LongestWait.Ticks));
    }

    /// <summary>Returns the timestamp of the first of the repeated calls that make up a wait.</summary>
    private long BeginOrContinueWait() => _waitingSince ??= Time.GetTimestamp();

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

    /// <summary>Before the first step, throws if this job would begin a run again, or may not continue a suspended one.</summary>
    private void CheckContinuation(in BootstrapResult joined)
    {
        if (_hasCheckedContinuation)
            return;

        bool hasModelOfPeer = joined.HasModel && joined.Peer != Relay.Name;
        string otherwise = joined.HasModel ? "continue from the relay's model" : "train from the beginning";
        if (!hasModelOfPeer && FindsRunSuspended() && Entry.Experiment.RefusalBySuspendedRun(origin: 0, otherwise) is { } refusal)
            throw Refused(refusal);
        if (!joined.HasModel && WouldBeginAgain() && Entry.Experiment.RefusalByLostProgress() is { } reason)
            throw Refused(reason);

        _hasCheckedContinuation = true;
        Parts.Relays?.ContinueRun();
    }

    /// <summary>Returns true if the run had made progress before this command was restarted, and neither it nor a peer has that.</summary>
    private bool WouldBeginAgain()
    {
        if (Parts.Start.Program?.HadAdvanced(Parts.Heartbeats.Id.Number) is not true || Parts.History.ContainedSteps > 0)
            return false;
        if (Parts.Heartbeats.View.Alive.Any(peer => peer.HasStepped))
            return false;

        // A worker whose run has ended without it takes no step anyway.
        Parts.Watch.Begin();
        return !Parts.Watch.IsEnding;
    }

    /// <summary>A program may save after it has closed the worker, or while another thread does. The model is out of reach then.</summary>
    private void KeepFinalModel(EndedRun ended)
    {
        try
        {
            using CallGuard.Scope call = _guard.Enter();
            ended.KeepFinalModel();
        }
        catch (InvalidOperationException)
        {
            // The relay keeps the merged model, and the save must go on.
        }
    }

    /// <summary>Returns true if this process belongs to a run that is suspended, and no peer continues it; otherwise, false.</summary>
    private bool FindsRunSuspended()
    {
        // Without a token, a program that the user starts again is a new run.
        if (!Parts.Start.IsReturning || Parts.Heartbeats.Id.Number > 1)
            return false;
        if (Parts.Heartbeats.View.Alive.Any(peer => peer.HasStepped))
            return false;

        // If a later training of the program is suspended, the job has not come to its checkpoint yet.
        return Parts.Watch.IsMarkedSuspended || Parts.Relays is { FoundRunSuspended: true, Saved: not { Run: > 1 } };
    }

    private DiscoveryWatch WatchPeers(DiscoveryOptions discovery) => new(
        new FolderDiscovery(Path.GetFullPath(discovery.Folder!)),
        _self with { Port = ((IPEndPoint)Runtime.EndPoints[0]).Port },
        discovery.Workers,
        Parts.Endpoint.AddPeer,
        peer => Parts.Endpoint.RemovePeer(peer),
        why => Log.DiscoveryFailed(discovery.ToString(), why),
        Options.TimeProvider);

    /// <summary>Returns how long the final merge waits for peers by default; null for no limit.</summary>
    private TimeSpan? DefaultMergeTimeout()
    {
        TimeSpan deadline = Parts.Endpoint.Deadline;
        if (Parts.Watch.IsEnding || Loop.Progress.IsComplete)
            return EndRequest.TimeToEnd > deadline ? EndRequest.TimeToEnd : deadline;

        // A worker that finishes early must not end a planned run, so it waits as long as its peers train.
        return Loop.Plan.Request is null ? deadline : null;
    }

    /// <summary>Waits for the peers that need the last run's final model. Training never waits for the relay.</summary>
    private void LeaveEndedRun()
    {
        Ended?.Offer.Withdraw();
        TryLinger(Timeout.InfiniteTimeSpan);
    }

    private void ThrowIfRejected()
    {
        if (Parts.Rejections.Find() is { } rejection)
            throw Rejected(rejection.Peer, rejection.Reason);
        if (Options.HeldRank is { Lost.IsCompleted: true })
            throw new DpwaJoinException($"Another machine has taken over {_self.Name} while this one was unreachable. Join the run again.");
        if (Options.HeldRank is { Stopped: { IsCompleted: true } stopped })
            throw DpwaJoinException.StoppedBy(stopped.Result);
        if (Entry.LatestTraining != 0)
            ThrowIfFinishedBefore(Entry.LatestTraining);
    }

    /// <summary>Refuses to repeat a training that the run has left behind. With a checkpoint, the program only passes through it.</summary>
    private void ThrowIfFinishedBefore(byte latest)
    {
        RunId own = Parts.Heartbeats.Id;
        if (own.Precedes(new RunId { Number = latest }) && !Entry.Experiment.HasCheckpoint)
        {
            throw Refused($"the run has reached training {latest} of its command, but this process is at training {own.Number}, which has "
                + "ended and would be repeated. To continue, let the program resume from its checkpoints. To train anew, start another "
                + "run; with a token, add --run NAME");
        }

        Entry.LatestTraining = 0;
    }

    private DpwaConfigurationException Rejected(PeerRecord peer, Failure reason)
    {
        // Only another model needs details from the peer: the first tensor that differs.
        if (reason.Kind != FailureKind.OtherModel)
            return Refused(reason.Sentence);

        Task<Failure> details = Parts.Tasks.Run(() => Parts.Model!.Parts.Contacts.ExplainAsync(peer, reason).AsTask(), reason);
        bool hasDetails = ResultOf(_block(() => details.IsCompleted, Options.Timeout));
        if (hasDetails)
            reason = details.Result;
        return Refused(reason.Sentence);
    }

    private DpwaConfigurationException Refused(string why)
    {
        Parts.Start.Launcher?.Mark(_self.Name, WorkerMark.CannotJoin);
        var error = new ConfigurationError(File: null, Line: 0, Column: 0, $"This worker cannot join the run: {why}.");
        return new DpwaConfigurationException([error]);
    }

    /// <summary>Waits until the peers have been discovered. Returns false if <paramref name="limit"/> expires first.</summary>
    private bool WaitForDiscovery(TimeSpan left, TimeSpan limit)
    {
        if (_discovery is null || left <= TimeSpan.Zero)
            return true;
        if (limit >= TimeSpan.Zero && limit < left)
            return _discovery.FirstRead.Wait(limit);

        // The whole timeout ends within this call. After it, the worker goes on with the peers that it knows.
        _discovery.FirstRead.Wait(left);
        return true;
    }

    /// <summary>Ends a step, and waits with <paramref name="wait"/> if the method needs its exchange.</summary>
    public async ValueTask<UpdateResult?> WaitAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        using CallGuard.Scope call = _guard.Enter();
        long start = BeginOrContinueWait();
        if (await Steps.UpdateWaitAsync(loss, wait, limit).ConfigureAwait(false) is not { } ended)
            return null;

        _waitingSince = null;
        UpdateResult result = ended with { Waited = Time.GetElapsedTime(start) };
        Reporter.Waited(result, loss);
        Parts.Trial?.Stepped();
        return result;
    }

    private async ValueTask CloseAsync(WaitUntil wait, WaitForTask finish)
    {
        if (!_guard.TryBeginClose())
            return;
        if (Ended is { HasLingered: false } ended)
            await ended.LingerAsync(wait, Timeout.InfiniteTimeSpan).ConfigureAwait(false);
        if (_discovery is not null)
            await finish(_discovery.DisposeAsync()).ConfigureAwait(false);
        RunFile?.Dispose();
        bool hasEndedRun = Ended is { EndsRun: true };
        if (hasEndedRun || Runtime.Steps is { HasTrained: true })
            _series.Closed(Options, _self, Parts.Heartbeats.Id, hasEndedRun, Ended?.OtherSaver);
        await Runtime.CloseAsync(wait, finish).ConfigureAwait(false);
        _guard.EndClose();
    }
}
