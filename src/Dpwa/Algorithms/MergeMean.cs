using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;

namespace Dpwa.Algorithms;

/// <summary>This worker's mean in a final merge: its snapshot, and the workers in it. The worker's gate protects the properties.</summary>
internal sealed class MergeMean(Worker worker)
{
    private readonly HashSet<ulong> _rejected = [];

    public MergeMembers Members { get; private set; } = MergeMembers.Of(worker.Id);

    /// <summary>The number of the snapshot; 0 while exchanges may still change it.</summary>
    public ulong Sequence { get; private set; }

    /// <summary>The workers that the mean leaves out as outliers, and those of final means that this worker has rejected.</summary>
    public IEnumerable<ulong> Outliers => Members.Outliers.Union(_rejected.Except(Members.Included));

    /// <summary>Begins with this worker's own model. From now on, only the merge changes the shared state.</summary>
    public void Begin()
    {
        worker.Replica!.BeginMerge();
        Use(MergeMembers.Of(worker.Id));
    }

    /// <summary>Frees this worker's own model.</summary>
    public void End() => worker.Replica!.EndMerge();

    /// <summary>Goes back to this worker's own model. Returns false if that is not possible now.</summary>
    public bool TryRestart()
    {
        if (!worker.Replica!.TryRestartMerge())
            return false;
        Use(MergeMembers.Of(worker.Id));
        return true;
    }

    /// <summary>
    /// Averages with a peer's mean, unless one of the two is an outlier. If they have workers in common, the peer's replaces this one.
    /// </summary>
    /// <param name="payload">The peer's parameters.</param>
    /// <param name="theirs">The message that has brought them.</param>
    /// <param name="mean">The workers in them.</param>
    /// <param name="isAgreed">Whether they are a final mean to which this worker has contributed.</param>
    /// <returns>The outcome; <see cref="CommitOutcome.Stale"/> if this worker has shut down.</returns>
    public CommitOutcome Commit(IncomingPayload payload, in MessageHeader theirs, MergeMembers mean, bool isAgreed)
    {
        if (worker.Newest is not { } own)
            return CommitOutcome.Stale;
        ModelVersion before = own.Version;
        bool overlaps = mean.Overlaps(Members);

        // A worker that came too late to exchange takes over the mean of the others.
        ExchangeAction action = overlaps ? ExchangeAction.Adopt : Takeover.DecideInMerge(before, theirs.Version, worker.Options);
        double share = (double)mean.Included.Count / (mean.Included.Count + Members.Included.Count);
        var plan = new ExchangePlan(ExchangeAction.Merge, payload.Range)
        {
            Factor = action == ExchangeAction.Average ? share : action == ExchangeAction.Adopt ? 1 : 0,
        };

        // A jump speaks only against this worker's own model, not against a mean with others or a model that has replaced it. All workers
        // must end alike, so a mean on which several have agreed is not judged again by each one's own history.
        Encounter encounter = worker.EncounterWith(theirs, [.. mean.Included]);
        encounter = encounter with
        {
            HasJumped = encounter.HasJumped && Members.Included.Count == 1 && Members.Included.Contains(worker.Id),
            IsAgreed = isAgreed && mean.Included.Count > 1,
            Majority = CountKnown(mean) - CountKnown(Members),
        };
        CommitResult result = worker.Replica!.Commit(plan, payload, theirs, own, encounter);
        if (result.Outcome == CommitOutcome.Stale)
            return result.Outcome;
        if (result.Outcome == CommitOutcome.Rejected)
            _rejected.UnionWith(overlaps ? mean.All : []);
        Use(result.Outcome switch
        {
            CommitOutcome.Rejected => overlaps ? Members : Members.Without(mean),
            _ when overlaps => mean,
            CommitOutcome.AppliedToOutlier => mean.Without(Members),
            _ => Members.With(mean),
        });
        Report(result, overlaps ? ExchangeAction.Merge : action, before, theirs, mean);
        return result.Outcome;
    }

    /// <summary>Invented workers must not outvote real ones.</summary>
    private int CountKnown(MergeMembers mean) => mean.Included.Count(id => worker.Peers.Find(id) is not null);

    private void Use(MergeMembers members)
    {
        lock (worker.Gate)
            (Members, Sequence) = (members, worker.Newest?.Sequence ?? 0);
    }

    private void Report(in CommitResult result, ExchangeAction action, in ModelVersion own, in MessageHeader theirs, MergeMembers mean)
    {
        string names = string.Join(", ", mean.Included.Select(worker.NameOf).Distinct().Order(StringComparer.Ordinal));
        string sender = worker.NameOf(theirs.Sender);
        if (result.IsApplied && own.Loads != theirs.Version.Loads)
            worker.Log.Visible.Once("merged load")?.MergeMixesLoaded(own.IsLoadedAfter(theirs.Version) ? worker.Name : names);
        if (result.Outcome == CommitOutcome.Rejected)
            worker.Log.Visible.MergeRejects(names == sender ? names : $"{names} from {sender}", DecisionLog.Times(result.TimesUsual));
        else if (result.Outcome == CommitOutcome.AppliedToOutlier)
            worker.Log.Visible.MergeReplacesOutlier(worker.Name, names, DecisionLog.Times(result.TimesUsual));
        else if (action == ExchangeAction.Donate && theirs.Clock >= Takeover.FewSteps)
            worker.Log.Visible.WorkDiscarded(names, theirs.Version.Work, worker.Name, own.Work);
        else if (action != ExchangeAction.Merge)
            worker.Decisions.Met(action, own, theirs);
    }
}
