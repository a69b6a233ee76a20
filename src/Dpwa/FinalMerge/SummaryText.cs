using Dpwa.Configuration;
using Dpwa.Monitoring;
using static System.FormattableString;

namespace Dpwa.FinalMerge;

/// <summary>Formats a whole <see cref="RunSummary"/>, with a table. By default, users see only its <see cref="LastLines"/>.</summary>
internal static class SummaryText
{
    private const int MaxRows = 16;

    public static IEnumerable<string> Lines(RunSummary run)
    {
        yield return run.Headline;
        if (run.Outcome is RunOutcome.Left or RunOutcome.AlreadyEnded)
            yield break;

        bool hasPlan = run.PlannedSamples + run.SamplesRead > 0;
        string unit = LastLines.UnitOf(run);
        WorkerShare[] joined = [.. run.Workers.Where(worker => worker.Contribution != Contribution.Absent)];
        foreach (string row in Table(joined, unit))
            yield return row;
        if (joined.Length > MaxRows)
            yield return Invariant($"and {joined.Length - MaxRows:N0} more workers");
        if (HaveSameHost(joined))
            yield return "Sent leaves out the shared memory that workers on one machine may use.";
        if (joined.Length < run.Workers.Count)
            yield return $"{Words.Workers([.. run.Workers.Except(joined).Select(worker => worker.Name)])} never joined.";

        // After a resume, the counts of the workers can add up to less than the total.
        long unattributed = run.SamplesRead - joined.Sum(worker => worker.Samples);
        if (hasPlan)
            yield return Samples(run, knowsRepeats: unattributed <= 0);
        if (unattributed > 0 && joined.Length <= MaxRows)
            yield return Invariant($"The total also includes {unattributed:N0} {unit} from before the run was resumed or a worker exited.");
        if (run.Recipe is not null)
            yield return $"Recipe: {run.Recipe}";
        if (run.Loss is { } loss)
            yield return Invariant($"Training loss: {loss:G4} in the last steps");
        string upload = run.UploadTime > TimeSpan.Zero ? $"the upload to the relay took {Words.Duration(run.UploadTime)}, " : "";
        yield return $"Time: {Words.Duration(run.Duration + run.UploadTime)}, "
            + $"of which the start-up took {Words.Duration(run.StartupTime)}, "
            + $"{upload}and the final merge took {Words.Duration(run.MergeTime)}";
        if (LastLines.Gain(run) is { } gain)
            yield return gain;
        foreach (string warning in LastLines.Warnings(run))
            yield return $"Warning: {warning}";
        foreach (MessageLine line in LastLines.WhereModelIs(run))
            yield return line.Text;
    }

    /// <summary>Returns the summary in one line, for a worker that does not report the whole of it.</summary>
    public static string Briefly(RunSummary run)
    {
        if (run.Outcome is RunOutcome.Left or RunOutcome.AlreadyEnded)
            return run.Headline;
        string text = $"{run.Headline} {run.SavedBy} saves {run.ModelName}";
        if (run.Missed.Any())
            text += $", without the last weights of {Words.Workers([.. run.Missed.Select(worker => worker.Name)])}";
        return $"{text}. {run.SilenceWarning}".TrimEnd();
    }

    private static string Samples(RunSummary run, bool knowsRepeats)
    {
        long planned = run.PlannedSamples;
        long read = run.SamplesRead;
        string done = planned == 0 ? Invariant($"{read:N0}") : Invariant($"{read:N0} of {planned:N0}");
        if (run.Unit == "steps")
            return Invariant($"Updates: {done} made, {planned - read:N0} missing, {run.SamplesReadTwice:N0} extra");
        if (run.SamplesUnread is not { } unread)
        {
            string why = run.WhyCoverageIsUnknown ?? "the end of the stream was not reached";
            return $"{Heading(run.Unit)}: {done} counted; coverage is unknown, because {why}";
        }

        string text = Invariant($"{Heading(run.Unit)}: {done} read, {unread:N0} unread");
        if (!knowsRepeats)
            return text;
        return Invariant($"{text}, {run.SamplesReadTwice:N0} read twice");
    }

    /// <summary>If there are many workers, those that are missing in the result are listed first. Empty columns are left out.</summary>
    private static IEnumerable<string> Table(WorkerShare[] workers, string unit)
    {
        bool hasSamples = unit != LastLines.Updates;
        WorkerShare[] listed = [.. workers.OrderBy(worker => workers.Length > MaxRows && !worker.IsMissing).Take(MaxRows)];
        double allWork = Math.Max(1, workers.Sum(WorkOf));

        List<string[]> columns = [];
        AddColumn("Worker", worker => worker.Name, isText: true);
        AddColumn("Host", worker => worker.Host, isText: true);
        if (workers.Any(worker => worker.Ranks > 1))
            AddColumn("Ranks", worker => $"{worker.Ranks}");
        AddColumn("Updates", worker => Invariant($"{worker.Steps:N0}"));
        if (hasSamples)
            AddColumn(Heading(unit), worker => Invariant($"{worker.Samples:N0}"));
        AddColumn("Share", worker => Invariant($"{100 * WorkOf(worker) / allWork:0} %"));
        AddColumn("Idle", worker => Words.Duration(worker.IdleTime));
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

    private static bool HaveSameHost(WorkerShare[] workers) =>
        workers.Where(worker => worker.Host is not "").CountBy(worker => worker.Host).Any(host => host.Value > 1);

    private static string Heading(string unit) => unit == "batches" ? "Batches" : "Samples";

    private static string Size(long bytes) => bytes < 1e9 ? Invariant($"{bytes / 1e6:0.0} MB") : Invariant($"{bytes / 1e9:N1} GB");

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
