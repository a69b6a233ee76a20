using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Workers;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;
using static Dpwa.Monitoring.MessageLine;

namespace Dpwa.Cli.Run;

/// <summary>Puts the launcher's own events into words, for the console and for the launcher's log.</summary>
/// <remarks>Until its summary, a healthy run has only debug messages.</remarks>
internal static class LaunchMessages
{
    private const string FailedBeforeSave = "But the program has failed after the training. If it has not saved the model, load the rescue "
        + "file. If a relay keeps the run, you can instead run the same command again, which takes no training step.";

    private const string FailedAfterSave = "But the program has failed after it had saved the model. The training is complete, so repeat "
        + "only what has failed, with that model and without 'dpwa run'.";

    /// <summary>Returns the lines for an event; none for the workers' output and for progress.</summary>
    public static IEnumerable<MessageLine> Of(LaunchEvent what) => what switch
    {
        LaunchPlanned planned => planned.Plan.Notes,
        Notice notice => Lines(notice.Level, notice.Text),
        WorkerStarted started => [Of(started)],
        WorkerExited exited => [Of(exited)],
        GroupFinished finished => [.. Summaries(finished), .. Problems(finished.Results)],
        _ => [],
    };

    /// <summary>Returns the text of a stored summary as <see cref="RunSummary.ToString"/> has written it.</summary>
    public static string WholeSummary(string stored) =>
        string.Join('\n', LinesOf(stored).Where(line => line.Level is LogLevel.Debug).Select(line => line.Text));

    public static bool WentWell(GroupFinished finished) =>
        finished.Results.All(result => result.Outcome == WorkerOutcome.Succeeded && result.Restarts == 0);

    public static string Describe(WorkerOutcome outcome, int exitCode) => outcome switch
    {
        WorkerOutcome.Succeeded => "finished",
        WorkerOutcome.Stopped => "stopped",
        WorkerOutcome.Killed => "killed",
        WorkerOutcome.RanTwoPrograms => "failed: a second program wanted to train",
        WorkerOutcome.Rejected => "failed: the run has rejected it",
        WorkerOutcome.NeverJoined => "failed: it never joined the run",
        _ => $"failed: {ExitCode.Describe(exitCode)}",
    };

    private static MessageLine Of(WorkerStarted started)
    {
        if (started.Restarts > 0)
            return Information($"{started.Worker} started again (pid {started.ProcessId}, restart {started.Restarts}).");
        if (started.Cpus is not { } cpus) return Debug($"{started.Worker} started (pid {started.ProcessId}).");
        string noun = cpus.Count == 1 ? "CPU" : "CPUs";
        return Debug($"{started.Worker} started (pid {started.ProcessId}, {noun} {cpus}).");
    }

    private static MessageLine Of(WorkerExited exited) => exited.Outcome switch
    {
        WorkerOutcome.Succeeded => Debug($"{exited.Worker} finished."),
        WorkerOutcome.Stopped => Information($"{exited.Worker} stopped."),
        WorkerOutcome.Killed => Error($"{exited.Worker} was killed."),
        _ => Error($"{exited.Worker} {Describe(exited.Outcome, exited.ExitCode)}."),
    };

    private static IEnumerable<MessageLine> Summaries(GroupFinished finished)
    {
        if (finished.Summaries.Count > 0) return finished.Summaries.SelectMany(LinesOf);
        if (!WentWell(finished)) return [];

        // The program has made no final merge.
        string time = Words.Duration(finished.Results.Max(result => result.Elapsed));
        return [Information($"Done: {Screen.Plural(finished.Results.Count, "worker")} finished in {time}")];
    }

    private static IEnumerable<MessageLine> Problems(IReadOnlyList<WorkerResult> results)
    {
        List<MessageLine> lines = [];
        if (results.FirstOrDefault(result => result.HasFailedAsSaver) is { } failed)
            lines.Add(Error(failed.IsModelSaved ? FailedAfterSave : FailedBeforeSave));
        if (results.FirstOrDefault(result => result.Outcome is WorkerOutcome.NeverJoined) is { } alone)
            lines.AddRange(Lines(LogLevel.Error, NeverJoined(alone)));
        if (results.FirstOrDefault(result => result.Outcome is WorkerOutcome.RanTwoPrograms) is { } refused)
            lines.AddRange(Lines(LogLevel.Error, $"Only the first program has trained. {LaunchedProgram.Remedy(refused.HasToken)}"));
        return lines;
    }

    private static string NeverJoined(WorkerResult worker) => $"""
        A program that never joins the run trains a model of its own in each worker, and they may have overwritten each other's files.
        {worker.Language.HowToJoin}
        If the command does not train, or starts the program in a container, set {WorkerGroup.RequireJoinVariable}=0.
        """;

    private static IEnumerable<MessageLine> LinesOf(string summary) => summary.Split('\n').Select(Parse).OfType<MessageLine>();

    private static IEnumerable<MessageLine> Lines(LogLevel level, string text) =>
        text.Split('\n').Select(line => new MessageLine(level, line.TrimEnd()));
}
