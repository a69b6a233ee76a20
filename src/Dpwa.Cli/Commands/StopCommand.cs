using System.CommandLine;
using System.Text.Json.Nodes;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Remote;
using Dpwa.Cli.Run;
using Dpwa.Ranks;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa stop</c>, which stops this machine's workers, or with a token those of all machines.</summary>
internal sealed class StopCommand : DpwaCommand
{
    private readonly Argument<string?> _token = new("TOKEN")
    {
        Description = $"The token, or a file that contains it (with --all). [default: {TokenArgument.Variable}]",
        Arity = ArgumentArity.ZeroOrOne,
    };
    private readonly Option<bool> _all = Flag("--all", "Stop every machine of the token's run, so that it can be continued later.");
    private readonly Option<string?> _run = RunName("Name of the run, as given to 'dpwa run' (with --all).");
    private readonly Option<string> _logs = Logs();
    private readonly Option<double?> _grace = Value<double?>(
        "--grace", "SECONDS",
        "Time to wait before killing the workers; 0 kills them immediately. [default and maximum: the run's --grace]")
        .AtLeast(0).AtMostADay();
    private readonly Option<bool> _json = JsonOption();

    public StopCommand()
        : base(
            "stop",
            "Stop the workers on this machine, or on all machines of a run.",
            "dpwa stop",
            "dpwa stop --logs dpwa-logs --grace 2",
            "dpwa stop --all token.txt --run lora-r16")
    {
        Add(_token);
        AddOptions(_all, _run, _logs, _grace, _json);
        Validators.Add(result =>
        {
            bool Has(Option option) => result.GetResult(option) is { Implicit: false };
            if (Has(_all) && (Has(_logs) || Has(_grace)))
                result.AddError("--logs and --grace apply only to this machine, so they cannot be combined with --all.");
            if (!Has(_all) && (Has(_run) || result.GetResult(_token) is { Tokens.Count: > 0 }))
                result.AddError("To stop all machines of that run, add --all. To stop only this machine, write just 'dpwa stop'.");
        });
    }

    protected override Task<int> RunAsync(ParseResult arguments, CancellationToken ct) =>
        arguments.GetValue(_all) ? StopAllAsync(arguments, ct) : StopHereAsync(arguments);

    private async Task<int> StopAllAsync(ParseResult arguments, CancellationToken ct)
    {
        JoinToken token = TokenArgument.Read(arguments.GetValue(_token), "'dpwa stop --all'");
        var timeout = TimeSpan.FromSeconds(RemoteRun.DefaultTimeoutSeconds);
        using RemoteRun run = await RemoteRun.OpenAsync(token, arguments.GetValue(_run), timeout, ct);
        var stop = new RemoteStop(run);
        bool isJson = arguments.GetValue(_json);
        if (stop.Machines is [] && !isJson)
        {
            Console.Error.WriteLine($"No machine of {run.Name} is running.{Environment.NewLine}{run.AdviceWithoutMachines()}");
            return ExitCode.Failed;
        }

        List<MachineStop> results = [];
        RemoteStopText? text = isJson ? null : new(run, stop.Machines);
        text?.PrintStart();
        await stop.RunAsync($"{Environment.UserName}@{Environment.MachineName}", Report, ct);
        text?.PrintEnd(results);
        if (isJson) Json.Print(new JsonObject { ["machines"] = Json.Array(results.Select(ToJson)) });
        return results is not [] && results.All(result => result.HasStopped) ? ExitCode.Ok : ExitCode.Failed;

        void Report(MachineStop result)
        {
            results.Add(result);
            text?.Print(result);
        }
    }

    private static JsonObject ToJson(MachineStop result) => new()
    {
        ["machine"] = result.Entry.Machine.Host,
        ["workers"] = Json.Array(result.Entry.Workers),
        ["outcome"] = result.HasStopped ? "stopped" : "notResponding",
    };

    private async Task<int> StopHereAsync(ParseResult arguments)
    {
        string logs = arguments.GetRequiredValue(_logs);
        TimeSpan? grace = arguments.GetValue(_grace) is { } seconds ? TimeSpan.FromSeconds(seconds) : (TimeSpan?)null;
        Action<string>? say = arguments.GetValue(_json) ? null : Console.Out.WriteLine;
        (StopOutcome outcome, int? processId) = await LaunchStopper.StopAsync(logs, grace, say);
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
