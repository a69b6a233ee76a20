using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Workers;
using Dpwa.Monitoring;

namespace Dpwa.Cli.Run;

/// <summary>Prints the events of a run as JSON, one object per line.</summary>
internal static class LaunchJson
{
    private const string Information = "information";
    private const string Warning = "warning";
    private const string Error = "error";

    public static void Show(LaunchEvent what)
    {
        // The last state of a bar follows as a line.
        if (what is WorkerBars) return;
        (string level, string name, JsonObject details) = Describe(what);
        Json.PrintEvent(what.Time, level, name, details);
    }

    private static (string Level, string Name, JsonObject Details) Describe(LaunchEvent what) => what switch
    {
        LaunchPlanned { Plan: var plan } => (Information, "planned", new()
        {
            ["config"] = plan.Config,
            ["workers"] = Json.Array(plan.Workers.Select(worker => worker.Name)),
            ["notes"] = Json.Array(plan.Notes.Select(note => note.Text)),
        }),
        InvitationReady invites => (Information, "invitation", invites.Invitation.ToJson()),
        Notice notice => (Json.Word(notice.Level)!, notice.Name, new() { ["text"] = notice.Text }),
        LaunchDetached { Directory: var directory } =>
            (Information, "background", new() { ["supervisor"] = directory.Record.Supervisor.Id, ["log"] = directory.SupervisorLog }),
        WorkerStarted started => (Information, "started", new()
        {
            ["worker"] = started.Worker,
            ["processId"] = started.ProcessId,
            ["cpus"] = started.Cpus?.ToString(),
            ["restarts"] = started.Restarts,
        }),
        WorkerOutput output => (LevelOf(output), "output", Describe(output)),
        WorkerExited exited => (exited.Outcome is WorkerOutcome.Succeeded or WorkerOutcome.Stopped ? Information : Error, "exited", new()
        {
            ["worker"] = exited.Worker,
            ["exitCode"] = exited.ExitCode,
            ["outcome"] = Json.Word(exited.Outcome),
        }),
        GroupFinished { Results: var results } finished => (results.All(result => result.IsSuccess) ? Information : Error, "finished", new()
        {
            ["success"] = results.All(result => result.IsSuccess),
            ["workers"] = Json.Array(results.Select(Describe)),
            ["summaries"] = Json.Array(finished.Summaries.Select(LaunchMessages.WholeSummary)),
        }),
        _ => (Information, what.GetType().Name, []),
    };

    private static string LevelOf(WorkerOutput output)
    {
        if (MessageLine.Parse(output.Text) is { } message) return Json.Word(message.Level)!;
        return output.IsError ? Warning : Information;
    }

    private static JsonObject Describe(WorkerOutput output)
    {
        var details = new JsonObject { ["worker"] = output.Worker, ["text"] = output.Text, ["isError"] = output.IsError };
        // If the line is a JSON object, include it as data, so that programs need not parse it again.
        if (Json.ParseObject(output.Text) is { } data) details["data"] = data;
        return details;
    }

    private static JsonObject Describe(WorkerResult result) => new()
    {
        ["name"] = result.Name,
        ["outcome"] = Json.Word(result.Outcome),
        ["exitCode"] = result.ExitCode,
        ["restarts"] = result.Restarts,
        ["seconds"] = result.Elapsed.TotalSeconds,
        ["logFile"] = result.LogFile,
    };
}
