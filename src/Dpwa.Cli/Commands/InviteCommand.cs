using System.CommandLine;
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
        HostAndPort.Option("--address", "Address at which the new machine can reach this one. [default: the address of the run]");
    private readonly Option<bool> _json = JsonOption();

    public InviteCommand()
        : base(
            "invite",
            "Print the command that lets another machine join the current run.",
            "dpwa invite",
            "dpwa invite --address 203.0.113.5:40123")
    {
        AddOptions(_logs, _address, _json);
    }

    protected override Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string logs = arguments.GetRequiredValue(_logs);
        JoinToken token = TokenOf(RunDirectory.ConfigInUse(logs), arguments.GetValue(_address))
            ?? throw new LaunchException($"No run started with --invite or --join is using {logs}. "
                + "Start one with 'dpwa run --invite --workers N -- COMMAND'.");
        RunRecord? run = RunDirectory.ActiveRun(logs);
        var invitation = new Invitation(token, run?.Command ?? ["COMMAND"], run?.GpusPerWorker);
        if (arguments.GetValue(_json)) Json.Print(invitation.ToJson());
        else invitation.Print();
        return Task.FromResult(ExitCode.Ok);
    }

    private static JoinToken? TokenOf(string? config, HostAndPort? address) =>
        config is not null
        && DpwaOptions.Load(config) is { Discovery.Gossip: { } workers, ClusterKey.File: { } file } options
        && options.Workers.FirstOrDefault(RunningCluster.IsHere) is { } own
            ? JoinToken.Of(SecretFile.ReadSecret(options.Locate(file), "the cluster key").Trim(), workers, address?.Of(own) ?? own)
            : null;
}
