using Dpwa.Configuration;
using Dpwa.Monitoring;
using static System.FormattableString;

namespace Dpwa.Run.Ending;

/// <summary>Formats a <see cref="RunSummary"/> for people.</summary>
internal static class SummaryText
{
    /// <summary>The maximum number of rows of the table, and of names in a sentence.</summary>
    private const int MaxRows = 16, MaxNames = 8;

    /// <summary>A smaller loss of updates is not worth a line.</summary>
    private const double MinMissingShare = 0.01, MinMissingSteps = 20;

    public static IEnumerable<string> Lines(RunSummary run)
    {
        yield return run.Headline;
        if (run.Outcome is RunOutcome.Left or RunOutcome.AlreadyEnded)
            yield break;

        bool hasPlan = run.PlannedSamples + run.SamplesRead > 0;
        string unit = hasPlan ? run.Unit : "steps";
        WorkerShare[] joined = [.. run.Workers.Where(worker => worker.Contribution != Contribution.Absent)];
        foreach (string row in Table(joined, unit))
            yield return row;
        if (joined.Length > MaxRows)
            yield return Invariant($"and {joined.Length - MaxRows:N0} more workers");
        if (joined.Length < run.Workers.Count)
            yield return $"{List([.. run.Workers.Except(joined).Select(worker => worker.Name)])} never joined.";

        // After a resume, the counts of the workers can add up to less than the total.
        long unattributed = run.SamplesRead - joined.Sum(worker => worker.Samples);
        if (hasPlan)
            yield return Samples(run, knowsRepeats: unattributed <= 0);
        if (unattributed > 0 && joined.Length <= MaxRows)
            yield return Invariant($"The total also includes {unattributed:N0} {unit} from before the run was resumed or a worker exited.");
        if (run.MissingShare >= MinMissingShare && run.MissingShare * joined.Sum(worker => worker.Steps) > MinMissingSteps)
            yield return Invariant($"The model lacks about {100 * run.MissingShare:0} % of the updates.");
        if (run.HasMixedData)
            yield return $"Warning: the workers' data differed, so check the model. {LogMessages.CausesOfOtherData}";
        if (run.Recipe is not null)
            yield return $"Recipe: {run.Recipe}";
        if (run.Loss is { } loss)
            yield return Invariant($"Training loss: {loss:G4} in the last steps");
        yield return $"Time: {Time(run.Duration)}, of which the final merge took {Time(run.MergeTime)}";

        // Most programs save with their framework's functions, of which Dpwa learns nothing.
        string host = Array.Find(joined, worker => worker.Name == run.SavedBy)?.Host is [_, ..] name ? $" on {name}" : "";
        if (run.SavedTo is not null)
            yield return $"{run.SavedBy} has saved the {(run.IsFinal ? "final" : "unfinished")} model to {run.SavedTo}";
        else if (run.SavedBy is not null)
            yield return $"{run.SavedBy}{host} has passed the final model to its program.";
        if (run.RescueFile is not null)
            yield return $"If that has saved it, you can delete the copy in {run.RescueFile}";
        if (run.SilenceWarning is { } warning)
            yield return warning;
    }

    public static string Briefly(RunSummary run, string[] missed) =>
        $"{run.Headline} {run.SavedBy} saves the final model"
        + (missed is [] ? "." : $", without the last weights of {List(missed)}.") + $" {run.SilenceWarning}".TrimEnd();

    public static string List(string[] names) => Words.List(names, MaxNames);

    private static string Samples(RunSummary run, bool knowsRepeats)
    {
        long planned = run.PlannedSamples;
        long read = run.SamplesRead;
        string done = planned == 0 ? Invariant($"{read:N0}") : Invariant($"{read:N0} of {planned:N0}");
        string cause = run.SamplesReadTwice > 0 ? " (overlap between workers, or lost work)" : "";
        string twice = knowsRepeats ? Invariant($", {run.SamplesReadTwice:N0} read twice{cause}") : "";
        string why = run.WhyCoverageIsUnknown ?? "the end of the stream was not reached";
        return run.Unit == "steps" ? Invariant($"Steps: {done} taken, {planned - read:N0} missing, {run.SamplesReadTwice:N0} extra")
            : run.SamplesUnread is { } unread ? Invariant($"{Heading(run.Unit)}: {done} read, {unread:N0} unread{twice}")
            : $"{Heading(run.Unit)}: {done} counted; coverage is unknown, because {why}";
    }

    /// <summary>If there are many workers, those that are missing in the result are listed first. Empty columns are left out.</summary>
    private static IEnumerable<string> Table(WorkerShare[] workers, string unit)
    {
        bool hasSamples = unit != "steps";
        WorkerShare[] listed = [.. workers.OrderBy(worker => workers.Length > MaxRows && !worker.IsMissing).Take(MaxRows)];
        double all = Math.Max(1, workers.Sum(worker => hasSamples ? worker.Samples : worker.Steps));
        string[][] columns =
        [
            Column("Worker", worker => worker.Name, isText: true),
            Column("Host", worker => worker.Host, isText: true),
            Column("Ranks", worker => workers.Any(one => one.Ranks > 1) ? $"{worker.Ranks}" : ""),
            Column("Steps", worker => Invariant($"{worker.Steps:N0}")),
            Column(Heading(unit), worker => hasSamples ? Invariant($"{worker.Samples:N0}") : ""),
            Column("Share", worker => Invariant($"{100 * (hasSamples ? worker.Samples : worker.Steps) / all:0} %")),
            Column("Idle", worker => Time(worker.IdleTime)),
            Column("Sent", worker => Size(worker.BytesSent)),
            Column("Contribution", worker => InWords(worker.Contribution), isText: true),
        ];
        return Enumerable.Range(0, 1 + listed.Length)
            .Select(row => string.Join("  ", columns.Where(cells => cells.Length > 0).Select(cells => cells[row])).TrimEnd());

        string[] Column(string heading, Func<WorkerShare, string> cellOf, bool isText = false)
        {
            string[] cells = [heading, .. listed.Select(cellOf)];
            int width = cells.Max(cell => cell.Length);
            bool isEmpty = cells.Skip(1).All(string.IsNullOrEmpty);
            return isEmpty ? [] : [.. cells.Select(cell => isText ? cell.PadRight(width) : cell.PadLeft(width))];
        }
    }

    private static string Heading(string unit) => unit == "batches" ? "Batches" : "Samples";

    private static string Size(long bytes) => bytes < 1e9 ? Invariant($"{bytes / 1e6:0.0} MB") : Invariant($"{bytes / 1e9:N1} GB");

    private static string Time(TimeSpan time) =>
        time.TotalMinutes < 1 ? Invariant($"{time.TotalSeconds:0.0} s")
        : time.TotalHours < 1 ? $"{time.Minutes} min {time.Seconds} s"
        : $"{(long)time.TotalHours} h {time.Minutes} min";

    private static string InWords(Contribution contribution) => contribution switch
    {
        Contribution.Merged => "included",
        Contribution.Published => "included, except its last unsent updates",
        Contribution.Gone => "exited before the end",
        Contribution.NotCollected => "left out: still training, slow or unreachable",
        Contribution.Stale => "left out: its weights were stale",
        Contribution.Outlier => "left out as an outlier",
        _ => "left out: it stopped responding",
    };
}
