using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Join;

/// <summary>
/// Gives a worker the model of a run that is already in progress, before its first step. The sources are tried in this order:
/// the saver of the program's previous run, the peers from the most advanced one down, and the relay.
/// </summary>
/// <remarks>
/// Each attempt ends with a <see cref="JoinOutcome"/>. If no source has a newer model, the worker starts from its own weights.
/// <para>
/// <see cref="JoinOutcome.Failed"/> only means that no model was copied. That includes the ordinary case in which this
/// worker is up to date, whose kind is <see cref="FailureKind.NothingNewer"/>. Only <see cref="JoinOutcome.Refused"/>
/// keeps the worker from training.
/// </para>
/// </remarks>
internal sealed class LateJoin(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, ReplicaHistory history, DecisionLog decisions,
    RunEntry entry, CopyModel copy)
{
    /// <summary>The steps by which a run must be ahead for a worker to count as late. With fewer, they have started together.</summary>
    public const int MinLead = 20;

    /// <summary>The number of failed attempts after which a peer is not asked again.</summary>
    private const int MaxFailures = 3;

    /// <summary>The longest wait for the saver of the last run, whose program may evaluate or upload the model first.</summary>
    private static readonly TimeSpan MaxWaitForSaver = TimeSpan.FromMinutes(10);

    /// <summary>The worker that has the final model of this program's last run; null if this one has it too, or there was none.</summary>
    public string? Saver { get; init; }

    /// <summary>Returns true if a relay is known to keep a model, so that it is worth waiting for.</summary>
    public required Func<bool> RelayHasModel { get; init; }

    /// <summary>Returns true if the method catches up with a peer that is ahead without a copy, given the peer's state.</summary>
    public Func<ModelInfo, bool> CatchesUpWith { get; init; } = static _ => false;

    /// <summary>
    /// Makes a peer's model the shared state, with its clock, step and ledger. Ends when it has arrived, when no peer has one that has
    /// been trained longer, or after a timeout without progress.
    /// </summary>
    /// <param name="probe">The result of the <see cref="PeerProbe"/>.</param>
    /// <param name="timeout">The timeout.</param>
    /// <param name="isOptional">true to ask each peer only once, and to copy only a model that has been trained much longer: when
    /// all workers start together, none of them waits.</param>
    public async Task<BootstrapResult> RunAsync(ProbeResult probe, TimeSpan timeout, bool isOptional)
    {
        // The fingerprints of a loaded checkpoint define the experiment, until those of a probed run replace them below.
        entry.Experiment.Accept(entry.Experiment.Restored, isLive: false);
        bool isPeerAhead = probe.Peers.Any(peer => peer.Pong.Value.ContainedSteps > history.Info.ContainedSteps);
        Manifest? found = IsOfRival(probe.Found) ? null : probe.Found;
        if (found is not null)
        {
            if (entry.Experiment.RefusalBy(found) is { } refusal)
                return new JoinOutcome.Refused(refusal).ToResult();
            entry.Experiment.Accept(found.Run.Fingerprints, isLive: !found.IsOrphaned);

            // This worker takes over the counts and the history of a live run even if it copies no model. For a run that only
            // the relay has, that happens together with the copy.
            if (!found.IsOrphaned)
                entry.Apply(found.Run, isLive: true, hasWeights: false);
        }

        var copier = new JoinCopier(context, transport, history, decisions, entry, copy)
        {
            Saver = Saver,
            CatchesUpWith = CatchesUpWith,
            Probed = found,
        };
        JoinOutcome fromSaver = await AskSaverAsync(copier).ConfigureAwait(false);
        if (fromSaver is not JoinOutcome.Skipped)
            return fromSaver.ToResult();

        JoinOutcome outcome = await AskPeersAsync(copier, probe.Peers, timeout, isOptional).ConfigureAwait(false);
        if (outcome is JoinOutcome.Failed)
        {
            var relay = new RelayResume(context, transport, heartbeats, history, entry, copier)
            {
                RelayHasModel = RelayHasModel,
                IsPeerAhead = isPeerAhead,
            };
            JoinOutcome fromRelay = await relay.RunAsync().ConfigureAwait(false);
            if (fromRelay is not JoinOutcome.Skipped)
                outcome = fromRelay;
        }

        if (outcome is not JoinOutcome.Refused)
            entry.Rollback.End(isFurthest: outcome is not JoinOutcome.Copied && !isPeerAhead);
        return outcome.ToResult();
    }

    /// <summary>Returns true if a manifest has the other experiment of a peer, which may well be the one that has to give up.</summary>
    private bool IsOfRival(Manifest? run)
    {
        if (run is null || run.Offer.IsFinal || !entry.Experiment.ConflictsWithLivePeer(run))
            return false;

        // A rival that trains would have rejected this worker already, if it had the right to.
        if (heartbeats.Experiments.HasMetTrainingRival)
            return true;

        // A rival that is far ahead before its first step continues the run, so a worker that would begin anew yields to it.
        return entry.Experiment.HasCheckpoint || run.Offer.ContainedSteps < history.ContainedSteps + MinLead;
    }

    /// <summary>
    /// Waits until the saver begins this run too, and copies its model, so that the training continues from the saved weights.
    /// The saver is skipped if the two have the same weights anyway, as in a sweep, or if it does not come.
    /// </summary>
    private async ValueTask<JoinOutcome> AskSaverAsync(JoinCopier copier)
    {
        if (Saver is not { } saver)
            return new JoinOutcome.Skipped();

        TimeSpan began = context.Now;
        TimeSpan heardAt = began;
        TimeSpan maxSilence = context.Options.Timeout + context.Options.OutageTimeout;
        ulong id = NameHash.Of(saver);
        while (!context.IsClosing && context.Now < heardAt + maxSilence && context.Now < began + MaxWaitForSaver)
        {
            PeerRecord? peer = RouteTo(id);
            ModelInfo? theirs = await TryPingAsync(peer).ConfigureAwait(false);
            if (theirs is { } model)
            {
                heardAt = context.Now;
                if (history.Step == 0 && model.Version.InitialWeights == history.Version.InitialWeights)
                    return new JoinOutcome.Skipped();
                JoinOutcome outcome = await copier.CopyAsync(peer!).ConfigureAwait(false);
                if (EndsWaitForSaver(outcome))
                    return outcome;
            }

            if (context.Now > began + context.Options.Timeout)
                context.Log.Visible.Once("awaits saver")?.WaitsForSavedWeights(saver);
            await context.PauseAsync(PeerProbe.RetryDelay).ConfigureAwait(false);
        }

        context.Log.Visible.StartsWithoutSavedWeights(saver);
        return new JoinOutcome.Skipped();
    }

    /// <summary>Returns true if the outcome is final, so that asking the saver again would not change it.</summary>
    private static bool EndsWaitForSaver(JoinOutcome outcome)
    {
        if (outcome is not JoinOutcome.Failed(Failure failure))
            return true;
        return failure.Kind is FailureKind.None or FailureKind.NothingNewer or FailureKind.OtherModel or FailureKind.OtherRun;
    }

    /// <summary>Returns the saver. If it is behind NAT, any peer that has begun to train has its weights too.</summary>
    private PeerRecord? RouteTo(ulong saver)
    {
        IEnumerable<ulong> training = heartbeats.View.Live.Where(peer => peer.Steps > 0).Select(peer => peer.Id);
        ulong firstConnected = training.Prepend(saver).FirstOrDefault(transport.IsConnected, defaultValue: saver);
        return context.Peers.Record(firstConnected);
    }

    /// <summary>Returns the description of a peer's model; null if the peer is unknown or does not respond.</summary>
    private async ValueTask<ModelInfo?> TryPingAsync(PeerRecord? peer)
    {
        if (peer is null)
            return null;
        Response<ModelInfo> pong = await new Ping().SendAsync(transport, peer).ConfigureAwait(false);
        return pong.IsSuccess ? pong.Value : null;
    }

    /// <summary>Asks the peers in turn until one has provided its model. If none does, returns the last failure.</summary>
    private async ValueTask<JoinOutcome> AskPeersAsync(JoinCopier copier, ProbedPeer[] peers, TimeSpan timeout, bool isOptional)
    {
        copier.RestartTimeout();
        Failure lastFailure = FailureIfNobodyIsAsked(peers);
        var queue = new Queue<Candidate>(CandidatesAmong(peers, isOptional));
        while (context.Now < copier.ProgressedAt + timeout && !context.IsClosing && queue.Count > 0)
        {
            Candidate candidate = queue.Dequeue();
            if (context.Peers.Record(candidate.Id) is not { } peer)
                continue;

            bool needsNewerModel = isOptional || history.Step > 0;
            JoinOutcome outcome = needsNewerModel
                ? await copier.CopyIfNewerAsync(peer, candidate.Pong).ConfigureAwait(false)
                : await copier.CopyAsync(peer).ConfigureAwait(false);
            if (outcome is not JoinOutcome.Failed(Failure failure))
                return outcome;
            lastFailure = failure;

            // If the most advanced peer is not ahead, this worker is up to date.
            if (failure.Kind == FailureKind.NothingNewer && candidate.Id == peers[0].Id)
                break;
            if (candidate.RetryAfter(failure) is { } retry)
            {
                queue.Enqueue(retry);
                await context.PauseAsync(PeerProbe.RetryDelay).ConfigureAwait(false);
            }
        }

        if (context.IsClosing)
            return new JoinOutcome.Failed(new Failure(FailureKind.Leaving, "this worker is shutting down"));
        return new JoinOutcome.Failed(lastFailure);
    }

    private Failure FailureIfNobodyIsAsked(ProbedPeer[] peers)
    {
        if (peers is [{ Pong.IsSuccess: false } first, ..])
            return first.Pong.Failure;
        if (context.Peers.Count == 0)
            return new Failure(FailureKind.Unreachable, "this worker has no peers");
        return new Failure(FailureKind.TimedOut, "the timeout has expired");
    }

    private static IEnumerable<Candidate> CandidatesAmong(ProbedPeer[] peers, bool isOptional)
    {
        foreach (ProbedPeer peer in peers)
        {
            // A ping that failed in the probe was the peer's first attempt.
            int attempts = isOptional ? 1 : MaxFailures;
            if (!peer.Pong.IsSuccess)
                attempts--;
            if (attempts > 0)
                yield return new Candidate(peer.Id, peer.Pong, attempts);
        }
    }

    /// <summary>A peer that is still to be asked, with its response in the probe.</summary>
    private sealed record Candidate(ulong Id, Response<ModelInfo> Pong, int AttemptsLeft)
    {
        /// <summary>Returns the next attempt after a failure; null if the peer is not worth another one.</summary>
        public Candidate? RetryAfter(Failure failure) => failure.Kind switch
        {
            // A busy peer has a model, so it is asked until the timeout.
            FailureKind.Busy => this,
            FailureKind.Closed or FailureKind.Broken or FailureKind.TimedOut or FailureKind.Checksum when AttemptsLeft > 1 =>
                this with { AttemptsLeft = AttemptsLeft - 1 },
            _ => null,
        };
    }
}
