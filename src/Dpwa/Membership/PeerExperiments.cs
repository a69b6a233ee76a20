using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>Compares this worker's <see cref="Experiment"/> with that of every peer that it meets, before they exchange weights.</summary>
/// <remarks>
/// The header of each message has the hash of its sender's experiment. Usually the two hashes are equal, and nothing else is
/// needed. Otherwise, the workers exchange their experiments in one call, and refuse each other as busy until then. Both try to
/// make that call, because perhaps only one of them can connect. Any thread may call this class.
/// </remarks>
internal sealed class PeerExperiments(RpcEndpoint endpoint, OwnHeader ownHeader)
{
    private readonly Lock _lock = new();

    /// <summary>The last comparison with each peer whose hash has differed from this worker's.</summary>
    private readonly Dictionary<ulong, Comparison> _comparisons = [];

    /// <summary>The peers with which a comparison is in progress.</summary>
    private readonly List<PeerRecord> _asked = [];

    private volatile Experiment? _own;

    /// <summary>This worker's experiment; null until it begins to enter the run, because the program may still change it.</summary>
    public Experiment? Own { get => _own; set => _own = value; }

    /// <summary>If this worker's check is off, the experiment of the first training peer whose check is on; otherwise, null.</summary>
    public Experiment? EnforcedByPeer { get; private set; }

    /// <summary>Whether this worker has begun to train, so that a conflict need not mean that it is rejected.</summary>
    public bool HasEntered { get; set; }

    /// <summary>Whether this worker has met a peer that trains with an incompatible experiment.</summary>
    public bool HasMetTrainingRival { get; private set; }

    /// <summary>Whether this worker trains one model with a peer, or continues a run, that has had other data.</summary>
    public bool HasMixedData { get; set; }

    /// <summary>Returns the reason to refuse a peer's request or heartbeat; null if the two experiments are compatible.</summary>
    public RefusalReason? RefusalOf(ulong peer, in SenderHeader theirs)
    {
        if (!HasOtherHash(theirs))
            return null;
        if (CurrentComparison(peer, theirs) is not { } comparison)
            return RefusalReason.Busy;
        return IsConflict(comparison, theirs) ? RefusalReason.OtherExperiment : null;
    }

    /// <summary>Returns the differences that keep this worker from training with a peer; null if none are known.</summary>
    public ExperimentDifferences? ConflictWith(ulong peer, in SenderHeader theirs)
    {
        if (CurrentComparison(peer, theirs) is not { } comparison)
            return null;
        return IsConflict(comparison, theirs) ? comparison.Differences : null;
    }

    /// <summary>Returns true if the experiments of two peers are known to be incompatible; otherwise, false.</summary>
    public bool AreInConflict(ulong first, in SenderHeader ofFirst, ulong second, in SenderHeader ofSecond)
    {
        if (ExperimentOf(first, ofFirst) is not { } one || ExperimentOf(second, ofSecond) is not { } other)
            return false;
        return IsConflict(new Comparison(one, other), ofSecond);
    }

    /// <summary>Explains <see cref="RefusalReason.OtherExperiment"/>.</summary>
    public Failure Explain(ulong peer, in SenderHeader theirs)
    {
        // The peer has finished the comparison first.
        if (ConflictWith(peer, theirs) is not { } differences)
            return new Failure(FailureKind.Busy, $"the settings of {endpoint.Describe(peer)} are still being compared");
        return new Failure(FailureKind.OtherRun, $"{endpoint.Name} differs from {endpoint.Describe(peer)} in {differences.Describe()}");
    }

    /// <summary>Starts a comparison if the header of a peer's message shows that one is needed.</summary>
    public void Heard(PeerRecord peer, in SenderHeader theirs)
    {
        if (!HasOtherHash(theirs) || !ownHeader.Header.TrainsLike(theirs) || endpoint.IsClosing)
            return;

        // A restarted peer has forgotten the last comparison.
        Comparison? known = CurrentComparison(peer.Id, theirs);
        if (known is null || known.Incarnation != peer.Incarnation)
            BeginComparison(peer);
        else
            NoteIfTraining(known, theirs);
    }

    /// <summary>Waits for the comparisons that are in progress, so that a worker knows its conflicts before it trains.</summary>
    public async Task CompleteAsync()
    {
        PeerRecord[] asked;
        lock (_lock)
            asked = [.. _asked];

        // Calls to one peer take turns, so a second call ends after the first. It is also a retry if the first has failed.
        Task[] calls = [.. asked.Select(CompareAsync)];
        foreach (Task call in calls)
            await call.ConfigureAwait(false);
    }

    /// <summary>Answers a peer's request for a comparison.</summary>
    public ValueTask AnswerAsync(Link link)
    {
        if (Own is not { } own || link.Worker is null)
            return link.RefuseAsync(RefusalReason.Busy);
        Receive(link, own);
        return link.AnswerAsync(new RawMessage(MessageType.Experiment, own.Encoded));
    }

    private bool HasOtherHash(in SenderHeader theirs) => Own is { } own && theirs.Experiment != 0 && theirs.Experiment != own.Hash;

    private Experiment? ExperimentOf(ulong peer, in SenderHeader theirs) =>
        theirs.Experiment == Own?.Hash ? Own : CurrentComparison(peer, theirs)?.Theirs;

    /// <summary>Returns the last comparison with a peer; null if there was none, or either experiment has changed since.</summary>
    private Comparison? CurrentComparison(ulong peer, in SenderHeader theirs)
    {
        Comparison? comparison;
        lock (_lock)
            comparison = _comparisons.GetValueOrDefault(peer);
        if (comparison is null || comparison.Own.Hash != Own?.Hash || comparison.Theirs.Hash != theirs.Experiment)
            return null;
        return comparison;
    }

    private bool IsConflict(Comparison comparison, in SenderHeader theirs)
    {
        if (!comparison.Own.IsEnforced || !comparison.Theirs.IsEnforced)
            return false;

        // A process that resumes a later training of its program has the number 1 until it has met a peer.
        int training = Math.Max(ownHeader.Id.Number, theirs.Run.Number);
        return comparison.Differences.AreIncompatible(training, comparison.Own.AcceptsOtherData || comparison.Theirs.AcceptsOtherData);
    }

    private void BeginComparison(PeerRecord peer)
    {
        lock (_lock)
        {
            if (_asked.Contains(peer))
                return;
            _asked.Add(peer);
        }

        endpoint.RunInBackground(async () =>
        {
            try
            {
                await CompareAsync(peer).ConfigureAwait(false);
            }
            finally
            {
                lock (_lock)
                    _asked.Remove(peer);
            }
        });
    }

    /// <summary>Makes the call. If it fails, the peer's next message starts another.</summary>
    private async Task CompareAsync(PeerRecord peer)
    {
        Experiment own = Own!;
        var request = new RawMessage(MessageType.ExperimentRequest, own.Encoded);
        await endpoint.GetAsync(peer, request, (call, _) => Receive(call, own)).ConfigureAwait(false);
    }

    /// <summary>Stores the experiment in the message that has just arrived, and warns of its differences.</summary>
    /// <exception cref="TransportException">The message is invalid.</exception>
    private Comparison Receive(ICall call, Experiment own)
    {
        var comparison = new Comparison(own, Experiment.Read(call)) { Incarnation = call.Message.Envelope.Incarnation };
        lock (_lock)
            _comparisons[call.Message.Sender] = comparison;
        var header = SenderHeader.Of(call);
        NoteIfTraining(comparison, header);
        Warn(call.Message.Sender, header, comparison);
        return comparison;
    }

    /// <summary>Notes what a comparison means for the run. A peer that is still entering has no say in that.</summary>
    private void NoteIfTraining(Comparison comparison, in SenderHeader theirs)
    {
        if (theirs.Phase == EntryPhase.Entering)
            return;
        if (IsConflict(comparison, theirs))
            HasMetTrainingRival = true;
        else if (comparison.Differences.HasOtherData)
            HasMixedData = true;
        if (!comparison.Own.IsEnforced && comparison.Theirs.IsEnforced)
            EnforcedByPeer ??= comparison.Theirs;
    }

    private void Warn(ulong peer, in SenderHeader theirs, Comparison comparison)
    {
        if (IsConflict(comparison, theirs))
        {
            Failure conflict = Explain(peer, theirs);

            // A worker that comes to a peer which trains already gets an error instead.
            bool isRejected = !HasEntered && theirs.Phase != EntryPhase.Entering;
            if (!conflict.IsNormal && !isRejected)
                endpoint.Log.Once("other run", conflict.Text)?.PeerIsInOtherRun(conflict.Sentence);
            return;
        }

        // Frozen tensors have a warning of their own, which leaves out those that the program changes during training.
        string settings = comparison.Differences.Describe(withFrozenWeights: false);
        if (settings is not "")
            endpoint.Log.Once("other experiment", settings)?.PeerHasOtherSettings(endpoint.NameOf(peer), settings);
    }

    /// <summary>The experiments of two workers, and their differences.</summary>
    private sealed record Comparison(Experiment Own, Experiment Theirs)
    {
        /// <summary>The process of the peer that has sent its experiment.</summary>
        public ulong Incarnation { get; init; }

        public ExperimentDifferences Differences { get; } = new(Own.Fingerprints, Theirs.Fingerprints);
    }
}
