using Dpwa.Configuration;
using Dpwa.Monitoring;
using static System.FormattableString;

namespace Dpwa.FinalMerge;

/// <summary>Formats a <see cref="RunSummary"/> for people.</summary>
internal static class SummaryText
{
    private const int MaxRows = 16;
    private const int MaxNames = 8;

    // A smaller loss of updates is not worth a line.
    private const double MinMissingShare = 0.01;
    private const double MinMissingSteps = 20;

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
            yield return $"Warning: the workers' data differed, so check the model. Likely causes: {Wording.Current.CausesOfOtherData}.";
        if (run.Recipe is not null)
            yield return $"Recipe: {run.Recipe}";
        if (run.Loss is { } loss)
            yield return Invariant($"Training loss: {loss:G4} in the last steps");
        yield return $"Time: {Time(run.Duration)}, of which the final merge took {Time(run.MergeTime)}";
        foreach (string line in WhereModelIs(run, joined))
            yield return line;
    }

    private static IEnumerable<string> WhereModelIs(RunSummary run, WorkerShare[] joined)
    {
        // Most programs save with their framework's functions, of which Dpwa learns nothing.
        string host = Array.Find(joined, worker => worker.Name == run.SavedBy)?.Host is [_, ..] name ? $" on {name}" : "";
        if (run.SavedTo is not null)
            yield return $"{run.SavedBy} has saved {TheModel(run)} to {run.SavedTo}";
        else if (run.HaveSavesFailed)
            yield return $"Warning: every attempt to save {TheModel(run)} has failed.";
        else if (run.SavedBy is not null)
            yield return $"{run.SavedBy}{host} has passed {TheModel(run)} to its program.";
        if (run.RescueFile is not null && run.HaveSavesFailed)
            yield return $"Its weights are in the rescue file {run.RescueFile}";
        else if (run.RescueFile is not null)
            yield return $"If that has saved it, you can delete the copy in {run.RescueFile}";
        if (run.SilenceWarning is { } warning)
            yield return warning;
    }

    /// <summary>Returns the summary in one line, for a worker that does not print the whole of it.</summary>
    public static string Briefly(RunSummary run, string[] missed)
    {
        string text = $"{run.Headline} {run.SavedBy} saves {TheModel(run)}";
        if (missed.Length > 0)
            text += $", without the last weights of {List(missed)}";
        return $"{text}. {run.SilenceWarning}".TrimEnd();
    }

    public static string List(string[] names) => Words.List(names, MaxNames);

    private static string TheModel(RunSummary run) => run.IsFinal ? "the final model" : "the unfinished model";

    private static string Samples(RunSummary run, bool knowsRepeats)
    {
        long planned = run.PlannedSamples;
        long read = run.SamplesRead;
        string done = planned == 0 ? Invariant($"{read:N0}") : Invariant($"{read:N0} of {planned:N0}");
        if (run.Unit == "steps")
            return Invariant($"Steps: {done} taken, {planned - read:N0} missing, {run.SamplesReadTwice:N0} extra");
        if (run.SamplesUnread is not { } unread)
        {
            string why = run.WhyCoverageIsUnknown ?? "the end of the stream was not reached";
            return $"{Heading(run.Unit)}: {done} counted; coverage is unknown, because {why}";
        }

        string text = Invariant($"{Heading(run.Unit)}: {done} read, {unread:N0} unread");
        if (!knowsRepeats)
            return text;
        string cause = run.SamplesReadTwice > 0 ? " (overlap between workers, or lost work)" : "";
        return Invariant($"{text}, {run.SamplesReadTwice:N0} read twice{cause}");
    }

    /// <summary>If there are many workers, those that are missing in the result are listed first. Empty columns are left out.</summary>
    private static IEnumerable<string> Table(WorkerShare[] workers, string unit)
    {
        bool hasSamples = unit != "steps";
        WorkerShare[] listed = [.. workers.OrderBy(worker => workers.Length > MaxRows && !worker.IsMissing).Take(MaxRows)];
        double allWork = Math.Max(1, workers.Sum(WorkOf));

        List<string[]> columns = [];
        AddColumn("Worker", worker => worker.Name, isText: true);
        AddColumn("Host", worker => worker.Host, isText: true);
        if (workers.Any(worker => worker.Ranks > 1))
            AddColumn("Ranks", worker => $"{worker.Ranks}");
        AddColumn("Steps", worker => Invariant($"{worker.Steps:N0}"));
        if (hasSamples)
            AddColumn(Heading(unit), worker => Invariant($"{worker.Samples:N0}"));
        AddColumn("Share", worker => Invariant($"{100 * WorkOf(worker) / allWork:0} %"));
        AddColumn("Idle", worker => Time(worker.IdleTime));
        AddColumn("Sent", worker => Size(worker.BytesSent));
        AddColumn("Contribution", worker => InWords(worker.Contribution), isText: true);
        return Enumerable.Range(0, 1 + listed.Length)
            .Select(row => string.Join("  ", columns.Select(cells => cells[row])).TrimEnd());

        long WorkOf(WorkerShare worker) => hasSamples ? worker.Samples : worker.Steps;

        void AddColumn(string heading, Func<WorkerShare, string> cellOf, bool isText = false)
        {
            string[] cells = [heading, .. listed.Select(cellOf)];
            if (cells.Skip(1).All(string.IsNullOrEmpty))
                return;
            int width = cells.Max(cell => cell.Length);
            columns.Add([.. cells.Select(cell => isText ? cell.PadRight(width) : cell.PadLeft(width))]);
        }
    }

    private static string Heading(string unit) => unit == "batches" ? "Batches" : "Samples";

    private static string Size(long bytes) => bytes < 1e9 ? Invariant($"{bytes / 1e6:0.0} MB") : Invariant($"{bytes / 1e9:N1} GB");

    private static string Time(TimeSpan time) => time switch
    {
        { TotalMinutes: < 1 } => Invariant($"{time.TotalSeconds:0.0} s"),
        { TotalHours: < 1 } => $"{time.Minutes} min {time.Seconds} s",
        _ => $"{(long)time.TotalHours} h {time.Minutes} min",
    };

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
