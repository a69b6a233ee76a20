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
        "The number of seconds before the run is killed, fewer than in 'dpwa run'. [default: as in 'dpwa run']").AtLeast(0).AtMostADay();
    private readonly Option<bool> _json = JsonOption();

    public StopCommand()
        : base("stop", "Stops a run and all processes that it has started.", "dpwa stop", "dpwa stop --logs dpwa-logs --grace 2")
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
        StopOutcome.Stopped => $"Stopped the run (process {processId}). Its logs are in {logs}.",
        StopOutcome.Forced => $"Killed the run (process {processId}). Its logs are in {logs}.",
        StopOutcome.CleanedUp => $"The run (process {processId}) was killed earlier. Stopped the processes that it had left.",
        _ when processId is null => $"No run uses {logs}, so there is nothing to stop. Was the run started with another --logs?",
        _ => $"The run in {logs} (process {processId}) has already ended.",
    };
}
