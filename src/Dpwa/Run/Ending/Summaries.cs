using Dpwa.Cluster.Membership;
using Dpwa.Run.Progress;
using Dpwa.Run.Training;

namespace Dpwa.Run.Ending;

/// <summary>Builds the <see cref="RunSummary"/> from the final model's ledger and the record.</summary>
internal static class Summaries
{
    /// <summary>Returns the summary of a run.</summary>
    /// <param name="record">The record at the end.</param>
    /// <param name="names">The workers whose addresses are known.</param>
    /// <param name="ledger">The ledger of the final model, or else of this worker's.</param>
    /// <param name="final">The contents of that model; null if it is not sealed.</param>
    /// <param name="endedBy">The saver, if the run has ended without this worker.</param>
    /// <param name="duration">The age of the run.</param>
    public static RunSummary Of(
        RecordView record, IEnumerable<string> names, Ledger ledger, SealedModel? final, string? endedBy, TimeSpan duration)
    {
        (long planned, long read) =
            ledger.Plan.Terms.Data == DataKind.Own ? OwnSamples(record, ledger) : (PlannedIn(ledger), ledger.Samples);
        read = Math.Max(0, read - ledger.Tally.Skipped);
        WorkerShare[] workers = [.. Shares(record, names, final, duration)];
        return new()
        {
            Outcome = final is null ? endedBy is null ? RunOutcome.Left : RunOutcome.AlreadyEnded
                : ledger.IsFull ? RunOutcome.Completed
                : record.Stop is not null ? RunOutcome.Stopped
                : ledger.Plan.Exists ? RunOutcome.Incomplete
                : RunOutcome.Finished,
            StoppedBy = record.Stop?.Worker,
            StopReason = record.Stop?.Reason,
            PlannedSamples = planned,
            SamplesRead = read,
            WhyCoverageIsUnknown = DataCheck.WhyCoverageIsUnknown(record, ledger.Plan.Terms.Data)
                ?? (ledger.HasLostResiduals ? "all workers were lost, and the relay's model lacked their last unsent updates" : null),
            SamplesReadTwice = Math.Max(0, workers.Sum(worker => worker.Samples) - read),
            Workers = workers,
            Duration = duration,
            SavedBy = endedBy,
            HasLostFinalModel = record.Saved is { Seal.EndsRun: true } || record.Gone.Any(peer => peer.Seal.EndsRun),
            HasLostOwnData = ledger.Plan.Terms.Data == DataKind.Own && workers.Any(worker => worker.IsMissing),
        };
    }

    /// <summary>A run can end before any worker has reached the end of its stream. Its length then stays unknown.</summary>
    private static long PlannedIn(Ledger ledger) => ledger.Total == TrainingPlan.MaxSamples ? 0 : ledger.Total;

    private static IEnumerable<WorkerShare> Shares(RecordView record, IEnumerable<string> names, SealedModel? final, TimeSpan duration)
    {
        var entries = record.All.ToDictionary(entry => entry.Name, StringComparer.Ordinal);
        HashSet<string> contributors = [.. final?.Contributors ?? []];
        foreach (string name in record.All.Select(entry => entry.Name).Union(names).Union(contributors)
            .OrderBy(name => entries.GetValueOrDefault(name)?.Rank ?? int.MaxValue).ThenBy(name => name, StringComparer.Ordinal))
        {
            WorkerEntry? entry = entries.GetValueOrDefault(name);
            Contribution contribution = contributors.Contains(name) ? Contribution.Merged
                : final?.Outliers.Contains(name) is true ? Contribution.Outlier
                : final?.Stale.Contains(name) is true ? Contribution.Stale
                : entry is not { IsHeardOf: true } ? Contribution.Absent
                : record.Lost.Concat(record.Silent).Contains(entry) && entry.Seal != final?.Seal ? Contribution.Silent
                : record.IsGone(entry.Id) && entry.Seal != final?.Seal ? Contribution.Gone
                : final is { IsSparse: true } ? Contribution.Published
                : Contribution.NotCollected;
            yield return new(name, entry?.Steps ?? 0, entry?.Samples ?? 0, contribution)
            {
                Ranks = entry?.Ranks ?? 1,
                Host = entry?.Host ?? "",
                IdleTime = TimeSpan.FromTicks(Math.Max(0, (duration - entry?.TrainingTime ?? duration).Ticks)),
                BytesSent = entry?.BytesSent ?? 0,
            };
        }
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
            read += (long)Math.Round(size * ((double)ledger.Cursors[rank] / TrainingPlan.WholeShare));
        }

        return (planned, read);
    }
}
