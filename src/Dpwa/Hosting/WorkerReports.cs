using System.Globalization;
using Dpwa.FinalMerge;
using Dpwa.Monitoring;
using Dpwa.Storage;

namespace Dpwa.Hosting;

/// <summary>An event that a worker reports to its launcher.</summary>
internal enum WorkerMark
{
    /// <summary>The worker has neither joined nor exited yet. The launcher sets it if the start is staggered.</summary>
    Preparing,

    /// <summary>The program has created a worker.</summary>
    Joined,

    /// <summary>The present start of the command has its one <see cref="LaunchedProgram"/> that trains.</summary>
    HasProgram,

    /// <summary>The worker has the final model of its program's latest run, which was stopped, is suspended or has no work left.</summary>
    Ended,

    /// <summary>That model is saved, or this worker is to save it. So the run is complete if this worker's program succeeds.</summary>
    Saves,

    /// <summary>The run has work left, so a later job may continue it even if this worker's program succeeds.</summary>
    Unfinished,

    /// <summary>The run has rejected the worker. A shell may hide that failure, and a restart would make it finish alone.</summary>
    CannotJoin,

    /// <summary>The worker has lost its route before the final merge. A restart would make it finish alone.</summary>
    CutOff,

    /// <summary>A second program of the command wanted to train, and was refused. A shell may hide that failure.</summary>
    RanTwoPrograms,

    /// <summary>The relay keeps a model of the run. The launcher sets it.</summary>
    RelayHasModel,

    /// <summary>See <see cref="HeldRank.ExpectsContact"/>. The launcher sets it.</summary>
    ExpectsContact,
}

/// <summary>
/// The entries through which workers report to <c>dpwa run</c>: a few marks, and the summary of each run, which the launcher prints last,
/// whatever the workers' logging hides.
/// </summary>
/// <remarks>
/// The launcher and its workers are separate processes, so they communicate through files in a folder. A <i>mark</i> is a
/// file whose existence records an event of one worker. A summary is a file named <c>RUN.PRIORITY.WORKER</c>, so that the
/// launcher can choose the best one of each run by its name. It consists of <see cref="MessageLine"/>s: the whole summary at the
/// debug level, and then the <see cref="LastLines"/>.
/// </remarks>
internal static class WorkerReports
{
    /// <summary>The environment variable with which the launcher names its folder for the reports.</summary>
    public const string Variable = "DPWA_REPORTS";

    /// <summary>The environment variable with the time at which the launcher has started the process, in Unix milliseconds.</summary>
    public const string StartVariable = "DPWA_STARTED_AT";

    /// <summary>The environment variable that is 1 in the worker that starts the run, and 0 in all others.</summary>
    public const string StartsRunVariable = "DPWA_STARTS_RUN";

    /// <summary>The environment variable with the <see cref="Ranks.RankAnswer.Generation"/>, if a relay keeps the run.</summary>
    public const string KeptRunVariable = "DPWA_KEPT_RUN";

    private const string Summaries = "summaries";
    private const string Upload = "upload";

    /// <summary>The folder of the launcher that has started this process, or null.</summary>
    public static StateStore? OfThisProcess { get; } =
        Environment.GetEnvironmentVariable(Variable) is { Length: > 0 } set ? new(set) : null;

    /// <summary>Sets a mark of a worker, if the folder can be written.</summary>
    public static void Mark(this StateStore reports, string worker, WorkerMark mark) => reports.TryWrite(NameOf(worker, mark), "");

    /// <summary>Sets a mark. Returns false if it was set already, even at the same moment by another process.</summary>
    public static bool TryMarkFirst(this StateStore reports, string worker, WorkerMark mark)
    {
        string path = reports.PathOf(worker, mark);
        bool isCreated = BestEffort.Run(() =>
        {
            Directory.CreateDirectory(reports.Folder);
            File.Open(path, FileMode.CreateNew, FileAccess.Write).Dispose();
        });

        // A folder that cannot be written must not prevent the training.
        return isCreated || !File.Exists(path);
    }

    public static void Unmark(this StateStore reports, string worker, WorkerMark mark) => reports.Delete(NameOf(worker, mark));

    /// <summary>Reports the part of its model, from 0 to 1, that a worker has uploaded to the relay after its merge.</summary>
    public static void WriteUpload(this StateStore reports, double share) =>
        reports.TryWrite(Upload, share.ToString(CultureInfo.InvariantCulture));

    /// <summary>Returns the last value of <see cref="WriteUpload"/>; null if there is none.</summary>
    public static double? ReadUpload(this StateStore reports) =>
        double.TryParse(reports.Read(Upload), CultureInfo.InvariantCulture, out double share) ? share : null;

    /// <summary>Returns true if the run of a worker with the mark <see cref="WorkerMark.Ended"/> was stopped; otherwise, false.</summary>
    public static bool WasStopped(this StateStore reports, string worker) =>
        reports.Read(NameOf(worker, WorkerMark.Ended)) == nameof(RunOutcome.Stopped);

    /// <summary>Returns true if a worker knows of a confirmed save; otherwise, false.</summary>
    public static bool IsModelSaved(this StateStore reports, string worker) => reports.Read(NameOf(worker, WorkerMark.Saves)) is [_, ..];

    public static string PathOf(this StateStore reports, string worker, WorkerMark mark) => reports.PathOf(NameOf(worker, mark));

    public static bool HasMark(this StateStore reports, string worker, WorkerMark mark) => reports.Has(NameOf(worker, mark));

    /// <summary>Writes or replaces a worker's summary. Returns false if that fails.</summary>
    /// <param name="reports">The launcher's folder.</param>
    /// <param name="run">The ID of the run.</param>
    /// <param name="worker">The name of the worker.</param>
    /// <param name="result">The result of its final merge.</param>
    /// <param name="isUnfinished">See <see cref="WorkerMark.Unfinished"/>.</param>
    public static bool TryWriteSummary(this StateStore reports, uint run, string worker, MergeResult result, bool isUnfinished)
    {
        RunSummary summary = result.Summary;
        IEnumerable<MessageLine> details = $"{summary}".Split('\n').Select(MessageLine.Debug);
        bool isSaverElsewhere = summary.SavedBy is { } saver && !reports.HasMark(saver, WorkerMark.Joined);
        IEnumerable<MessageLine> lastLines = LastLines.Of(summary, isSaverElsewhere)
            .Select(line => line with { Text = line.Text.ReplaceLineEndings(" ") });
        string text = string.Join('\n', details.Concat(lastLines).Select(line => line.About(worker)));
        int priority = PriorityOf(summary, worker);
        if (summary.IsFinal || summary.IsSuspended)
            reports.TryWrite(NameOf(worker, WorkerMark.Ended), $"{summary.Outcome}");
        else
            reports.Unmark(worker, WorkerMark.Ended);
        if (isUnfinished)
            reports.Mark(worker, WorkerMark.Unfinished);
        else
            reports.Unmark(worker, WorkerMark.Unfinished);
        if (result.CompletesRun)
            reports.TryWrite(NameOf(worker, WorkerMark.Saves), summary.SavedTo ?? "");
        else
            reports.Unmark(worker, WorkerMark.Saves);
        return reports.Child(Summaries).TryWrite($"{run:x8}.{priority}.{StateStore.Hash(worker)}", text);
    }

    /// <summary>Returns the best-informed summary of each run, oldest first.</summary>
    public static string[] ReadSummaries(this StateStore reports)
    {
        StateStore summaries = reports.Child(Summaries);
        IEnumerable<string> best = summaries.Entries.GroupBy(name => name.Split('.')[0])
            .Select(run => run.OrderBy(name => name.Split('.').ElementAtOrDefault(1), StringComparer.Ordinal).Last());
        return [.. best.Select(summaries.Read).OfType<string>()];
    }

    /// <summary>Ranks the workers' summaries of one run, of which the launcher prints the highest.</summary>
    private static int PriorityOf(RunSummary summary, string worker)
    {
        if (summary.Outcome is RunOutcome.Left or RunOutcome.AlreadyEnded)
            return 0;

        // A summary that knows where the model is saved is best, and then one that knows that it is not. Among equals, the saver's wins.
        int priority = 1;
        if (summary.SavedTo is not null)
            priority += 4;
        else if (summary.HaveSavesFailed)
            priority += 2;
        if (summary.SavedBy == worker)
            priority++;
        return priority;
    }

    private static string NameOf(string worker, WorkerMark mark) => $"{mark}-{StateStore.Hash(worker)}";
}
