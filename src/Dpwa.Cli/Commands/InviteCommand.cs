using System.CommandLine;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Configuration;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class InviteCommand : DpwaCommand
{
    private readonly Option<string> _logs = Logs();
    private readonly Option<HostAndPort?> _address =
        Address("--address", "Address at which the new machine can reach this one. [default: the address of the run]");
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
        var invitation = new Invitation(token, run?.Command ?? ["COMMAND"], run?.GpusPerWorker, run?.Method);
        if (arguments.GetValue(_json)) Json.Print(invitation.ToJson());
        else invitation.Print();
        return Task.FromResult(ExitCode.Ok);
    }

    /// <summary>Returns a token with this machine's address, followed by those of the run's own token.</summary>
    private static JoinToken? TokenOf(string? config, HostAndPort? address)
    {
        if (config is null || DpwaOptions.Load(config) is not { Discovery.Gossip: { } workers, ClusterKey.File: { } file } options
            || options.Workers.FirstOrDefault(RunningCluster.IsHere) is not { } own)
            return null;
        IEnumerable<WorkerAddress> seeds = options.Discovery.Seeds.Select(seed => HostAndPort.TryParse(seed)!.Anyone);
        string key = SecretFile.ReadSecret(options.Locate(file), "the cluster key").Trim();
        return JoinToken.Of(key, workers, seeds.Where(seed => !OwnAddress.IsLoopback(seed.Host)).Prepend(address?.Of(own) ?? own));
    }
}
