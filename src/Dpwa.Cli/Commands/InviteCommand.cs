using System.CommandLine;
using System.Text.Json.Nodes;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Security;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class InviteCommand : DpwaCommand
{
    private readonly Option<string> _logs = Logs();
    private readonly Option<HostAndPort?> _address =
        HostAndPort.Option("--address", "Where the new machine reaches this one. [default: as in 'dpwa run']");
    private readonly Option<bool> _json = JsonOption();

    public InviteCommand()
        : base(
            "invite",
            "Prints the line with which another machine joins the training of this one. Any machine that it can reach may invite it.",
            "dpwa invite",
            "dpwa invite --address 203.0.113.5:40123")
    {
        AddOptions(_logs, _address, _json);
    }

    protected override Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string logs = arguments.GetRequiredValue(_logs);
        JoinToken token = TokenOf(RunDirectory.ConfigInUse(logs), arguments.GetValue(_address))
            ?? throw new LaunchException($"No run that was started with --invite or --join uses {logs}. To begin a training, "
                + "use 'dpwa run --invite --workers N -- COMMAND'.");
        RunRecord? run = RunDirectory.ActiveRun(logs);
        var line = new JoinLine(token, run?.Command ?? ["COMMAND"], run?.GpusPerWorker);
        if (arguments.GetValue(_json)) Json.Print(new JsonObject { ["token"] = token.Encode(), ["line"] = line.Text });
        else line.Print();
        return Task.FromResult(ExitCode.Ok);
    }

    private static JoinToken? TokenOf(string? config, HostAndPort? address) =>
        config is not null
        && DpwaOptions.Load(config) is { Discovery.Gossip: { } workers, ClusterKey.File: { } file } options
        && options.Workers.FirstOrDefault(RunningCluster.IsHere) is { } own
            ? JoinToken.Of(SecretFile.ReadSecret(options.Locate(file), "the cluster key").Trim(), workers, address?.Of(own) ?? own)
            : null;
}
