using Dpwa.Membership;
using Dpwa.Progress;

namespace Dpwa.FinalMerge;

/// <summary>Describes the final model in the saver, and builds the <see cref="RunSummary"/> from that in every worker.</summary>
/// <remarks>
/// Only the saver knows whose models went into the mean. <see cref="Describe"/> turns that into a
/// <see cref="FinalModel"/>, with a verdict and an estimate of the missing steps for each worker, and the saver
/// announces it in its heartbeats. <see cref="Of"/> combines the announcement with a worker's own membership table and ledger. It
/// also works without one, for a worker that has left early.
/// </remarks>
internal static class Summaries
{
    /// <summary>Returns the description of a mean, given its ledger and the verdicts on the workers that were asked.</summary>
    public static FinalModel Describe(
        FinalId id, MembershipSnapshot members, Ledger ledger, Dictionary<ulong, Contribution> verdicts, IPeerUpdates method)
    {
        var shares = verdicts.ToDictionary(one => one.Key, one => new FinalShare(one.Value));
        bool hasRanks = members.All.Any(entry => entry.IsHeardOf && entry.Rank > 0) || ledger.Steps[0] > 0;
        bool isAlone = members.All.Count() == 1;
        foreach (WorkerEntry entry in members.All)
        {
            Contribution verdict = VerdictOn(entry);
            int counter = Ledger.CounterOf(hasRanks ? entry.Rank : null, entry.Id);
            long steps = entry.IsHeardOf ? Math.Max(ledger.Steps[counter], entry.Steps) : 0;

            // A worker loses its unsent updates with each reset, and once more if its last model is not in the mean.
            long losses = entry.Resets;
            if (verdict != Contribution.Merged)
                losses++;
            bool isHealthy = verdict == Contribution.Published && entry.Resets == 0;
            long unsent = isAlone ? 0 : losses * (isHealthy ? method.UnsentSteps : method.UnsentStepsAtFault);

            // With a plan, the steps of lost packets are repeated. Only the older updates that they carried stay missing.
            long lost = steps - ledger.Received[counter];
            long missing = ledger.Plan.Exists ? Math.Max(unsent, Math.Min(lost, method.UnsentSteps)) : lost + unsent;
            missing += SlowUploads.LostSteps(entry, members.All);
            shares[entry.Id] = new FinalShare(verdict, Math.Clamp(missing, 0, steps));
        }

        return new FinalModel(id, SamplesIn(members, ledger), shares) { MissingShare = MissingShare(members, ledger, shares) };

        Contribution VerdictOn(WorkerEntry entry)
        {
            Contribution verdict = verdicts.GetValueOrDefault(entry.Id, Contribution.NotCollected);
            if (verdict != Contribution.NotCollected)
                return verdict;
            if (WhyMissing(entry) is { } reason)
                return reason;
            return method.Residual is null ? Contribution.NotCollected : Contribution.Published;
        }
    }

    /// <summary>Returns the summary of a run.</summary>
    /// <param name="members">The membership table at the end.</param>
    /// <param name="names">The workers whose addresses are known.</param>
    /// <param name="ledger">The ledger of this worker's model.</param>
    /// <param name="final">The final model; null if this worker has ended without one.</param>
    /// <param name="endedBy">The saver, if the run has ended without this worker.</param>
    /// <param name="totals">The times of the run, and its loss.</param>
    public static RunSummary Of(
        MembershipSnapshot members, IEnumerable<string> names, Ledger ledger, FinalModel? final, string? endedBy, FinalTotals totals)
    {
        WorkerEntry[] trainers = [.. members.All.Where(entry => entry.HasStepped).OrderBy(entry => entry.Rank)];
        TimeSpan startup = StartupOf(trainers, totals);
        TimeSpan training = totals.Duration - startup;
        (long planned, long read) = final?.Samples ?? SamplesIn(members, ledger);
        WorkerShare[] workers =
        [
            .. members.All.UnionBy(names.Select(name => new WorkerEntry(name, int.MaxValue)), entry => entry.Id)
                .OrderBy(entry => entry.Rank)
                .ThenBy(entry => entry.Name, StringComparer.Ordinal)
                .Select(entry => RowOf(entry, ShareOf(entry, final), training)),
        ];
        RunOutcome outcome = OutcomeOf(members, ledger, final, endedBy);
        bool hasOwnData = ledger.Plan.Terms.Data == DataKind.Own;
        return new RunSummary
        {
            Outcome = outcome,
            IsSuspended = outcome == RunOutcome.Stopped && members.Stop!.Suspends,
            StoppedBy = members.Stop?.Worker,
            StopReason = members.Stop?.Reason,
            PlannedSamples = planned,
            SamplesRead = read,
            MissingShare = final?.MissingShare ?? 0,
            SamplesReadTwice = Math.Max(0, workers.Sum(worker => worker.Samples) - read),
            Workers = workers,
            Duration = totals.Duration,
            StartupTime = startup,
            MergeTime = totals.MergeTime,
            Loss = double.IsFinite(totals.Loss) ? totals.Loss : null,
            Throughput = final is null ? null : Throughput.Of(trainers, read, hasOwnData, startup, training, totals.MergeTime),
            Sharing = ProcessorSharing.Among(trainers),
            SavedBy = endedBy,
            HasLostFinalModel = members.All.Any(peer => peer.Announced is { Id.IsComplete: true }),
            HasOwnData = hasOwnData,
        };
    }

    /// <summary>Returns the age of the run at its first step.</summary>
    private static TimeSpan StartupOf(WorkerEntry[] trainers, FinalTotals totals)
    {
        if (trainers is [])
            return totals.Duration;

        // A worker that has resumed from an older checkpoint knows its training time, but not when that began.
        TimeSpan latest = totals.Duration - trainers.Max(entry => entry.Time.Total);
        TimeSpan reported = trainers.Min(entry => entry.FirstStepAge) ?? latest;
        return TimeSpan.FromTicks(Math.Max(0, Math.Min(reported.Ticks, latest.Ticks)));
    }

    private static RunOutcome OutcomeOf(MembershipSnapshot members, Ledger ledger, FinalModel? final, string? endedBy)
    {
        if (final is null)
            return endedBy is null ? RunOutcome.Left : RunOutcome.AlreadyEnded;
        if (final.Id.IsComplete)
            return RunOutcome.Completed;
        if (members.Stop is not null)
            return RunOutcome.Stopped;
        return ledger.Plan.Exists ? RunOutcome.Incomplete : RunOutcome.Finished;
    }

    private static FinalShare ShareOf(WorkerEntry entry, FinalModel? final)
    {
        FinalShare share = final?.Shares switch
        {
            { } shares when shares.TryGetValue(entry.Id, out FinalShare listed) => listed,

            // In a large cluster, the announcement has no room for all workers.
            { Count: >= MembershipFormat.MaxEntries } => new FinalShare(Contribution.Merged),
            _ => new FinalShare(WhyMissing(entry) ?? Contribution.NotCollected, entry.Steps),
        };

        // A saver that has come only to finish the job has no steps to miss.
        if (share.Contribution == Contribution.Absent && entry.Announced is not null)
            return new FinalShare(Contribution.Merged);
        return share;
    }

    private static WorkerShare RowOf(WorkerEntry entry, FinalShare share, TimeSpan training) =>
        new(entry.Name, Math.Max(entry.Steps, share.MissingSteps), entry.Samples, share.Contribution)
        {
            MissingSteps = share.MissingSteps,
            Ranks = entry.Ranks,
            Host = entry.Host,
            IdleTime = training > entry.Time.Total ? training - entry.Time.Total : TimeSpan.Zero,
            BytesSent = entry.BytesSent,
        };

    /// <summary>Returns the reason why a worker is not there at the end; null if it is.</summary>
    private static Contribution? WhyMissing(WorkerEntry entry)
    {
        if (!entry.IsHeardOf)
            return Contribution.Absent;
        if (entry.Status is MemberStatus.Suspect or MemberStatus.Lost)
            return Contribution.Silent;
        return entry.IsLive ? null : Contribution.Gone;
    }

    /// <summary>Estimates the <see cref="RunSummary.MissingShare"/>, from the lost updates and the lost samples.</summary>
    private static double MissingShare(MembershipSnapshot members, Ledger ledger, Dictionary<ulong, FinalShare> shares)
    {
        if (!ledger.Plan.Exists)
        {
            long allSteps = Math.Max(ledger.KnownSteps, members.All.Sum(entry => entry.Steps));
            return Math.Min(1, (double)shares.Values.Sum(share => share.MissingSteps) / Math.Max(1, allSteps));
        }

        // The workers' batch sizes may differ, so their steps are counted in samples.
        double samplesOfSteps = members.All.Sum(entry => shares[entry.Id].MissingSteps * BatchOf(entry));
        long missingSamples = Math.Max(0, ledger.MissingSamples - UnreadGaps(ledger).Length);
        double shareOfSteps = samplesOfSteps / Math.Max(1, SamplesIn(members, ledger).Read);
        double shareOfSamples = (double)missingSamples / Math.Max(1, ledger.SamplesRead);
        return Math.Min(1, shareOfSteps + shareOfSamples);

        double BatchOf(WorkerEntry entry) => entry.Samples > 0 && entry.Steps > 0 ? (double)entry.Samples / entry.Steps : ledger.Plan.Batch;
    }

    /// <summary>The gaps of an incomplete model are read again when the run is resumed.</summary>
    private static RangeSet UnreadGaps(Ledger ledger) => ledger.IsFull ? new RangeSet() : ledger.Gaps;

    private static (long Planned, long Read) SamplesIn(MembershipSnapshot members, Ledger ledger)
    {
        (long planned, long read) = ledger.Plan.Terms.Data == DataKind.Own ? OwnSamples(members, ledger) : CommonSamples(ledger);
        return (planned, Math.Max(0, read - ledger.Tally.Skipped));
    }

    private static (long Planned, long Read) CommonSamples(Ledger ledger)
    {
        // A run can end before any worker has reached the end of its stream. Its length then stays unknown.
        long planned = ledger.Total == TrainingPlan.MaxSamples ? 0 : ledger.Total;
        return (planned, ledger.SamplesRead - UnreadGaps(ledger).Length);
    }

    /// <summary>
    /// Counts samples for per-worker data sets. If a rank never reported its size, the mean size of the others is used.
    /// </summary>
    private static (long Planned, long Read) OwnSamples(MembershipSnapshot members, Ledger ledger)
    {
        WorkerEntry[] known = [.. members.All.Where(entry => entry.OwnSamples > 0)];
        long meanSize = known.Sum(entry => entry.OwnSamples) / Math.Max(1, known.Length);
        long planned = 0;
        long read = 0;
        for (int rank = 0; rank < ledger.Plan.WorldSize; rank++)
        {
            WorkerEntry? owner = members.All.FirstOrDefault(entry => entry.Rank == rank);
            long size = owner is { OwnSamples: > 0 } ? owner.OwnSamples : meanSize;
            double fractionRead = (double)(ledger.Cursors[rank] - UnreadGaps(ledger).LengthIn(rank)) / TrainingPlan.WholeShare;
            long samples = (long)Math.Round(size * fractionRead);
            planned += size;

            // If the size is a guess, so is that number, and the worker cannot have read more than it has counted.
            read += owner is { OwnSamples: 0, Samples: > 0 } ? Math.Min(samples, owner.Samples) : samples;
        }

        return (planned, read);
    }
}
