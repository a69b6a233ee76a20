using System.CommandLine;
using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class StopCommand : DpwaCommand
{
    private readonly Option<string> _logs = Logs();
    private readonly Option<double?> _grace = Value<double?>(
        "--grace", "SECONDS",
        "Time to wait before killing the workers; 0 kills them immediately. [default and maximum: the run's --grace]")
        .AtLeast(0).AtMostADay();
    private readonly Option<bool> _json = JsonOption();

    public StopCommand()
        : base("stop", "Stop a run and all of its processes.", "dpwa stop", "dpwa stop --logs dpwa-logs --grace 2")
    {
        AddOptions(_logs, _grace, _json);
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string logs = arguments.GetRequiredValue(_logs);
        TimeSpan? grace = arguments.GetValue(_grace) is { } seconds ? TimeSpan.FromSeconds(seconds) : (TimeSpan?)null;
        Action<string>? say = arguments.GetValue(_json) ? null : Console.Out.WriteLine;
        (StopOutcome outcome, int? processId) = await RunStopper.StopAsync(logs, grace, say);
        if (arguments.GetValue(_json))
            Json.Print(new JsonObject { ["outcome"] = Json.Word(outcome), ["processId"] = processId, ["logs"] = logs });
        else
            (outcome is StopOutcome.NotRunning ? Console.Error : Console.Out).WriteLine(Describe(outcome, logs, processId));
        return outcome is StopOutcome.NotRunning ? ExitCode.Failed : ExitCode.Ok;
    }

    private static string Describe(StopOutcome outcome, string logs, int? processId) => outcome switch
    {
        StopOutcome.Stopped => $"Stopped the run (pid {processId}). Its logs are in {logs}.",
        StopOutcome.Forced => $"Killed the run (pid {processId}). Its logs are in {logs}.",
        StopOutcome.CleanedUp => $"The run (pid {processId}) had already been killed. Stopped its remaining processes.",
        _ when processId is null => $"No run is using {logs}. If the run was started with --logs, pass the same directory here.",
        _ => $"The run in {logs} (pid {processId}) has already ended.",
    };
}
