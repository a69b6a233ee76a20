using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Relays;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Join;

/// <summary>Gives a worker the model of a run that is already in progress, before its first step.</summary>
/// <remarks>It is one loop, which carries out the steps that the <see cref="JoinRules"/> choose. Each instance runs once.</remarks>
internal sealed class LateJoin(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, PeerComparison comparison, ReplicaLedgers ledgers,
    Handover handover, CompatibilityCheck compatibility, JoinCopier copier)
{
    private readonly List<JoinSource> _sources = [];
    private readonly HashSet<ulong> _askedAgain = [];
    private readonly TimeSpan _beganAt = context.Now;

    /// <summary>The time at which the saver has last responded, or else at which the join began.</summary>
    private TimeSpan _heardSaverAt = context.Now;

    /// <summary>The worker that has the final model of this program's last run; null if this one has it too, or there was none.</summary>
    public string? Saver { get; init; }

    /// <summary>Returns true if a relay is known to keep a model, so that it is worth waiting for.</summary>
    public required Func<bool> RelayHasModel { get; init; }

    /// <summary>Returns true if the method catches up with a peer that is ahead without a copy, given the peer's state.</summary>
    public Func<ModelInfo, bool> CatchesUpWith { get; init; } = static _ => false;

    /// <inheritdoc cref="JoiningWorker.PlannedSteps"/>
    public long? PlannedSteps { get; init; }

    /// <summary>Makes another model the shared state, with its clock, step and ledger, unless this worker's is up to date.</summary>
    /// <param name="probe">The result of the <see cref="PeerProbe"/>.</param>
    /// <param name="timeout">See <see cref="JoiningWorker.Timeout"/>.</param>
    /// <param name="isOptional">See <see cref="JoiningWorker.IsOptional"/>.</param>
    public async Task<BootstrapResult> RunAsync(ProbeResult probe, TimeSpan timeout, bool isOptional)
    {
        if ((probe.Refusal ?? EnterRunOf(probe)) is { } refusal)
            return new BootstrapResult { Refusal = refusal };

        AddSources(probe);
        bool isPeerAhead = JoinRules.IsAnyAhead(ledgers.Info, _sources);
        copier.RestartTimeout();
        while (!context.IsClosing)
        {
            TimeSpan idle = context.Now - copier.ProgressedAt;
            switch (JoinRules.Next(Describe(timeout, isOptional), _sources, idle))
            {
                case JoinStep.Ask(JoinSource source):
                    await PauseBeforeAsync(source, idle).ConfigureAwait(false);
                    Replace(source, await AskAsync(source, isPeerAhead).ConfigureAwait(false));
                    break;
                case JoinStep.CopyFrom(JoinSource source):
                    Response<BootstrapResult> copied = await copier.CopyAsync(RouteTo(source), source, Saver).ConfigureAwait(false);
                    if (copied.IsSuccess)
                        return End(copied.Value, isFurthest: false);
                    Replace(source, source.Failed(copied.Failure));
                    break;
                case JoinStep.GiveUpOn(SourceKind kind):
                    if (kind == SourceKind.Saver)
                        context.Log.StartsWithoutSavedWeights(Saver!);
                    Remove(kind);
                    break;
                case JoinStep.SkipSaver:
                    Remove(SourceKind.Saver);
                    break;
                case JoinStep.Refuse(string reason):
                    return new BootstrapResult { Refusal = reason };
                case JoinStep.KeepOwn when FindNewTrainer() is { } trainer:
                    _sources.RemoveAll(source => source.Kind == SourceKind.Peer && source.Id == trainer.Id);
                    _sources.Add(await AskAsync(trainer, isPeerAhead).ConfigureAwait(false));
                    copier.RestartTimeout();
                    break;
                default:
                    var result = new BootstrapResult { Reason = WhyNoCopy(), Missed = [.. copier.Seen] };
                    return End(result, isFurthest: !isPeerAhead);
            }
        }

        return new BootstrapResult { Reason = "this worker is shutting down" };
    }

    /// <summary>Takes over the experiment of the run that the probe has found. Returns the reason if that refuses this worker.</summary>
    private string? EnterRunOf(ProbeResult probe)
    {
        if (handover.Experiment.RefusalByCheckpoint() is { } refusal)
            return refusal;

        // The fingerprints of a loaded checkpoint define the experiment, until those of the run replace them.
        handover.Experiment.Accept(handover.Experiment.Restored, isLive: false);
        if (probe.Found is not { } found)
            return null;

        Compatibility verdict = compatibility.Admit(found, isFurthest: true);
        if (verdict is Compatibility.Fits && !found.IsOrphaned)
        {
            // This worker takes over the counts and the history of a live run even if it copies no model.
            handover.Apply(found.Run, isLive: true, hasWeights: false);
            copier.LiveRun = found;
        }

        return (verdict as Compatibility.Refused)?.Reason;
    }

    private void AddSources(ProbeResult probe)
    {
        if (Saver is not null)
            _sources.Add(new JoinSource(SourceKind.Saver, NameHash.Of(Saver)));
        foreach (ProbedPeer peer in probe.Peers)
            _sources.Add(WithResponse(new JoinSource(SourceKind.Peer, peer.Id), peer.Pong));
        _sources.Add(new JoinSource(SourceKind.Relay, Relay.Id));
    }

    private JoiningWorker Describe(TimeSpan timeout, bool isOptional) => new(ledgers.Info, comparison.Situation, timeout, isOptional)
    {
        PlannedSteps = PlannedSteps,
        Elapsed = context.Now - _beganAt,
        SilenceOfSaver = context.Now - _heardSaverAt,
        OnlyRelayHasModel = heartbeats.Id.Number <= 1 && !CountsOnPeer && RelayHasModel(),
        RelayTimeout = context.Options.OutageTimeout + context.Deadline,
    };

    /// <summary>Whether a peer has the model. While the relay is only busy, one that has not responded is not worth the risk.</summary>
    private bool CountsOnPeer => _sources.Exists(source => source is { Kind: SourceKind.Relay, Failure.Kind: FailureKind.Busy })
        ? _sources.Exists(source => source is { Kind: SourceKind.Peer, Model.ContainedSteps: > 0 })
        : heartbeats.View.Alive.Any(peer => peer.HasStepped);

    /// <summary>If the relay cannot give its model now, returns a peer that may have got it since the probe; otherwise, null.</summary>
    private JoinSource? FindNewTrainer()
    {
        if (!_sources.Exists(source => source is { Kind: SourceKind.Relay, Failure.IsTransient: true }) || !RelayHasModel())
            return null;
        WorkerEntry? trainer = heartbeats.View.Alive.FirstOrDefault(peer => peer.HasStepped && _askedAgain.Add(peer.Id));
        return trainer is null ? null : new JoinSource(SourceKind.Peer, trainer.Id);
    }

    /// <summary>Moves a source behind the others, so that those which fail take turns.</summary>
    private void Replace(JoinSource before, JoinSource after)
    {
        _sources.Remove(before);
        _sources.Add(after);
    }

    private void Remove(SourceKind kind)
    {
        _sources.RemoveAll(source => source.Kind == kind);
        copier.RestartTimeout();
    }

    /// <summary>After a failed attempt, tells the user what this worker waits for, and lets a moment pass.</summary>
    private async ValueTask PauseBeforeAsync(JoinSource source, TimeSpan idle)
    {
        if (!source.Failure.Exists)
            return;
        if (source.Kind == SourceKind.Saver && idle > context.Options.Timeout)
            context.Log.Once("awaits saver")?.WaitsForSavedWeights(Saver!);
        if (source.Kind == SourceKind.Relay)
            context.Log.Once("awaits relay")?.WaitsForKeptModel();
        await context.PauseAsync(source.Kind == SourceKind.Relay ? heartbeats.Interval : PeerProbe.RetryDelay).ConfigureAwait(false);
    }

    private async ValueTask<JoinSource> AskAsync(JoinSource source, bool isPeerAhead)
    {
        if (RouteTo(source) is not { } route)
            return source.Failed(new Failure(FailureKind.Unreachable, "that does not respond"));
        if (source.Kind == SourceKind.Relay)
            return await AskRelayAsync(source, route, isPeerAhead).ConfigureAwait(false);
        return WithResponse(source, await new Ping().SendAsync(transport, route).ConfigureAwait(false));
    }

    private async ValueTask<JoinSource> AskRelayAsync(JoinSource source, PeerRecord relay, bool isPeerAhead)
    {
        (Failure failure, Manifest? manifest) = await Manifest.FetchAsync(transport, relay).ConfigureAwait(false);
        if (manifest is null)
            return source.Failed(failure);
        if (manifest.IsWeightsOnly)
            return source with { Refusal = Manifest.WhyWeightsOnly };

        // The run of live workers is entered with a copy, because their manifests are newer than the relay's.
        Compatibility verdict = manifest.IsOrphaned ? compatibility.Admit(manifest) : compatibility.Check(manifest);
        if (verdict is Compatibility.Unrelated(string why))
            return source.Failed(new Failure(FailureKind.NothingNewer, $"the relay's model {why}"));
        if (verdict is Compatibility.Refused(string reason))
            return source with { Refusal = reason };

        heartbeats.OwnHeader.SkipTo(manifest.Offer.Run);
        source = WithResponse(source, await new Ping().SendAsync(transport, relay).ConfigureAwait(false));
        if (source.Model is not { } model)
            return source;
        return source with
        {
            Manifest = manifest,
            BeganFromOwnCheckpoint = handover.Rollback.HasLoaded(manifest.Run.Origin),
            Refusal = isPeerAhead ? null : compatibility.RollbackRefusal(manifest, model, comparison.Situation),
        };
    }

    private JoinSource WithResponse(JoinSource source, Response<ModelInfo> pong)
    {
        if (!pong.IsSuccess)
            return source.Failed(pong.Failure);
        if (source.Kind == SourceKind.Saver)
            _heardSaverAt = context.Now;
        return source with { Model = pong.Value, Failure = default, SendsUpdates = CatchesUpWith(pong.Value) };
    }

    /// <summary>Returns whom to ask for a source's model; null if there is nobody.</summary>
    private PeerRecord? RouteTo(JoinSource source)
    {
        if (source.Kind == SourceKind.Relay)
            return context.Peers.Relay is { Keeps: true } relay ? relay.Record : null;
        if (source.Kind == SourceKind.Peer)
            return context.Peers.Record(source.Id);

        // If the saver is behind NAT, any peer that has begun to train has its weights too.
        IEnumerable<ulong> training = heartbeats.View.Live.Where(peer => peer.HasStepped).Select(peer => peer.Id);
        return context.Peers.Record(training.Prepend(source.Id).FirstOrDefault(transport.IsConnected, defaultValue: source.Id));
    }

    private BootstrapResult End(BootstrapResult result, bool isFurthest)
    {
        // The run's earlier workers are known to be gone. Waiting for those with lower ranks would cost checkpoints.
        if (_sources.Any(source => source.Manifest is { IsOrphaned: true, Offer.IsFinal: false }))
            heartbeats.Lifetime.ForgetRestored();
        handover.Rollback.End(isFurthest);
        return result;
    }

    private string WhyNoCopy()
    {
        JoinSource[] workers = [.. _sources.Where(source => source.Kind != SourceKind.Relay)];
        if (workers.FirstOrDefault(worker => worker.Model is not null) is { } upToDate)
            return $"the model of {context.Describe(upToDate.Id)} is not newer";
        if (workers is [.., var last])
            return last.Failure.Text;
        return context.Peers.Count == 0 ? "this worker has no peers" : "the timeout has expired";
    }
}
