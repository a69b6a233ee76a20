using Dpwa.Cluster.Membership;
using Dpwa.Run.Progress;

namespace Dpwa.Run.Ending;

/// <summary>Describes the final model in the saver, and builds the <see cref="RunSummary"/> from that in every worker.</summary>
internal static class Summaries
{
    /// <summary>Returns the description of a mean, given its ledger and the verdicts on the workers that were asked.</summary>
    public static FinalModel Describe(
        FinalId id, RecordView record, Ledger ledger, Dictionary<ulong, Contribution> verdicts, IPeerUpdates method)
    {
        var shares = verdicts.ToDictionary(one => one.Key, one => new FinalShare(one.Value));
        bool hasRanks = record.All.Any(entry => entry.IsHeardOf && entry.Rank > 0) || ledger.Steps[0] > 0;
        foreach (WorkerEntry entry in record.All)
        {
            Contribution verdict = verdicts.GetValueOrDefault(entry.Id, Contribution.NotCollected);
            if (verdict == Contribution.NotCollected)
                verdict = WhyMissing(record, entry) ?? (method.Residual is null ? verdict : Contribution.Published);

            // The model lacks parts of the steps before each lost residual or packet. A plan has the lost steps themselves repeated.
            int counter = Ledger.CounterOf(hasRanks ? entry.Rank : null, entry.Id);
            long steps = entry.IsHeardOf ? Math.Max(ledger.Steps[counter], entry.Steps) : 0;
            long unsent = record.All.Count() == 1 ? 0 : method.UnsentSteps * (entry.Resets + (verdict == Contribution.Merged ? 0L : 1));
            long lost = steps - ledger.Received[counter];
            long lacked = ledger.Plan.Exists ? Math.Max(unsent, Math.Min(lost, method.UnsentSteps)) : lost + unsent;
            shares[entry.Id] = new(verdict, Math.Clamp(lacked, 0, steps));
        }

        long allSteps = Math.Max(ledger.KnownSteps, ledger.Plan.Exists ? 0 : record.All.Sum(entry => entry.Steps));
        double missing = (double)shares.Values.Sum(share => share.MissingSteps) / Math.Max(1, allSteps);

        missing += (double)Math.Max(0, ledger.MissingSamples - UnreadGaps(ledger).Length) / Math.Max(1, ledger.SamplesRead);
        return new(id, SamplesIn(record, ledger), shares) { MissingShare = Math.Min(1, missing) };
    }

    /// <summary>Returns the summary of a run.</summary>
    /// <param name="record">The record at the end.</param>
    /// <param name="names">The workers whose addresses are known.</param>
    /// <param name="ledger">The ledger of this worker's model.</param>
    /// <param name="final">The final model; null if this worker has ended without one.</param>
    /// <param name="endedBy">The saver, if the run has ended without this worker.</param>
    /// <param name="duration">The age of the run.</param>
    public static RunSummary Of(
        RecordView record, IEnumerable<string> names, Ledger ledger, FinalModel? final, string? endedBy, TimeSpan duration)
    {
        (long planned, long read) = final?.Samples ?? SamplesIn(record, ledger);
        WorkerShare[] workers =
        [
            .. record.All.UnionBy(names.Select(name => new WorkerEntry(name, int.MaxValue)), entry => entry.Id)
                .OrderBy(entry => entry.Rank).ThenBy(entry => entry.Name, StringComparer.Ordinal).Select(ShareOf),
        ];
        return new()
        {
            Outcome = final is null ? endedBy is null ? RunOutcome.Left : RunOutcome.AlreadyEnded
                : final.Id.IsComplete ? RunOutcome.Completed
                : record.Stop is not null ? RunOutcome.Stopped
                : ledger.Plan.Exists ? RunOutcome.Incomplete
                : RunOutcome.Finished,
            StoppedBy = record.Stop?.Worker,
            StopReason = record.Stop?.Reason,
            PlannedSamples = planned,
            SamplesRead = read,
            MissingShare = final?.MissingShare ?? 0,
            SamplesReadTwice = Math.Max(0, workers.Sum(worker => worker.Samples) - read),
            Workers = workers,
            Duration = duration,
            SavedBy = endedBy,
            HasLostFinalModel = record.All.Any(peer => peer.Announced is { Id.IsComplete: true }),
            HasLostOwnData = ledger.Plan.Terms.Data == DataKind.Own && workers.Any(worker => worker.IsMissing),
        };

        WorkerShare ShareOf(WorkerEntry entry)
        {
            FinalShare unlisted = final?.Shares.Count >= RecordFormat.MaxEntries
                ? new(Contribution.Merged)
                : new(WhyMissing(record, entry) ?? Contribution.NotCollected, entry.Steps);
            FinalShare share = final?.Shares.GetValueOrDefault(entry.Id, unlisted) ?? unlisted;

            // A saver that has come only to finish the job has no steps to miss.
            share = share.Contribution == Contribution.Absent && entry.Announced is not null ? default : share;
            return new(entry.Name, Math.Max(entry.Steps, share.MissingSteps), entry.Samples, share.Contribution)
            {
                MissingSteps = share.MissingSteps,
                Ranks = entry.Ranks,
                Host = entry.Host,
                IdleTime = duration > entry.TrainingTime ? duration - entry.TrainingTime : default,
                BytesSent = entry.BytesSent,
            };
        }
    }

    private static Contribution? WhyMissing(RecordView record, WorkerEntry entry) =>
        !entry.IsHeardOf ? Contribution.Absent
        : record.Lost.Concat(record.Silent).Contains(entry) ? Contribution.Silent
        : record.IsGone(entry.Id) ? Contribution.Gone
        : null;

    /// <summary>The gaps of an incomplete model are read again when the run is resumed.</summary>
    private static RangeSet UnreadGaps(Ledger ledger) => ledger.IsFull ? new() : ledger.Gaps;

    private static (long Planned, long Read) SamplesIn(RecordView record, Ledger ledger)
    {
        // A run can end before any worker has reached the end of its stream. Its length then stays unknown.
        (long planned, long read) = ledger.Plan.Terms.Data == DataKind.Own
            ? OwnSamples(record, ledger)
            : (ledger.Total == TrainingPlan.MaxSamples ? 0 : ledger.Total, ledger.SamplesRead - UnreadGaps(ledger).Length);
        return (planned, Math.Max(0, read - ledger.Tally.Skipped));
    }

    /// <summary>
    /// Counts samples for per-worker data sets. If a rank never reported its size, the mean size of the others is used.
    /// </summary>
    private static (long Planned, long Read) OwnSamples(RecordView record, Ledger ledger)
    {
        WorkerEntry[] known = [.. record.All.Where(entry => entry.OwnSamples > 0)];
        long usual = known.Length == 0 ? 0 : known.Sum(entry => entry.OwnSamples) / known.Length, planned = 0, read = 0;
        for (int rank = 0; rank < ledger.Plan.WorldSize; rank++)
        {
            long size = Array.Find(known, entry => entry.Rank == rank)?.OwnSamples ?? usual;
            planned += size;
            read += (long)Math.Round(size * ((double)(ledger.Cursors[rank] - UnreadGaps(ledger).LengthIn(rank)) / TrainingPlan.WholeShare));
        }

        return (planned, read);
    }
}
