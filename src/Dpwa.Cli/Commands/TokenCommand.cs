using System.CommandLine;
using Dpwa.Cli.Join;
using Dpwa.Cli.Relaying;
using Dpwa.Cli.Run;
using Dpwa.Configuration;
using Dpwa.Ranks;
using Dpwa.Transport.Security;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa token</c>, which prints the token that machines need to join a run.</summary>
/// <remarks>
/// With <c>--workers</c>, it creates a token with a new key, and with <c>--rotate</c> one that inherits the runs of a relay. Otherwise,
/// it rebuilds the active run's token from that run's configuration and key file. Only the token goes to standard output, so that it
/// can be redirected to a file.
/// </remarks>
internal sealed class TokenCommand : DpwaCommand
{
    private readonly Argument<string[]> _addresses = new("HOST:PORT")
    {
        Description = "Addresses or DNS names of the relays, or of machines that train and have an open port. "
            + $"The default port is {HostAndPort.DefaultPort}.",
        Arity = new(0, JoinToken.MaxAddresses),
    };
    private readonly Option<int?> _workers =
        Value<int?>("--workers", "N", "Create a new run with at most this many workers on all machines.").AtLeast(1);
    private readonly Option<string?> _rotate = Value<string?>(
        "--rotate", "DIR",
        "Replace the token of the stopped relay with this --keep folder. The new token has a new key, and continues the runs. "
            + "Its size and addresses stay, unless you pass others.");
    private readonly Option<string> _logs = Logs();

    public TokenCommand()
        : base(
            "token",
            "Create the token of a new run, replace that of a relay, or print that of the active run.",
            "dpwa token --workers 8 relay.example.com",
            "dpwa token --workers 4 10.0.0.1 10.0.0.2:24000 > token.txt",
            "dpwa token --rotate runs > new-token.txt",
            "dpwa token")
    {
        Add(_addresses);
        AddOptions(_workers, _rotate, _logs);
    }

    protected override Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        HostAndPort[] addresses = [.. arguments.GetValue(_addresses)?.Select(Parse) ?? []];
        int? workers = arguments.GetValue(_workers);
        JoinToken token;
        if (arguments.GetValue(_rotate) is { } folder)
            token = PrintRotated(folder, workers, addresses);
        else if (workers is { } count)
            token = PrintNew(count, addresses);
        else
            token = PrintActive(arguments.GetRequiredValue(_logs), addresses);
        Console.Error.WriteLine($"Workers will connect to {string.Join(" or ", token.Addresses.Select(address => address.Address))}. "
            + "The token contains the run's secret key, so treat it like a password.");
        return Task.FromResult(ExitCode.Ok);
    }

    private static JoinToken PrintNew(int workers, HostAndPort[] addresses)
    {
        if (addresses is [])
            throw new LaunchException("Name a relay or a machine with an open port, as in 'dpwa token --workers 8 relay.example.com'.");
        var token = JoinToken.Create(workers, method: null, addresses.Select(address => address.Anyone));
        TokenArgument.Print(token);
        return token;
    }

    private static JoinToken PrintRotated(string path, int? workers, HostAndPort[] addresses)
    {
        if (!Directory.Exists(path))
            throw new LaunchException($"The folder '{path}' does not exist. Pass the folder of 'dpwa relay --keep', on its machine.");
        if (workers == 1) throw new LaunchException("A relay that keeps models requires a token for at least 2 workers.");

        // A relay that went on would still accept the old key.
        using var folder = KeepFolder.Lock(path, remedy: "Stop it, run this command again, and start it with the new token.");
        JoinToken token = folder.NextToken(workers, [.. addresses.Select(address => address.Anyone)]);

        // If the token cannot be printed, the old one stays valid.
        TokenArgument.Print(token);
        folder.WriteOwner(token);
        Console.Error.WriteLine($"This token, for up to {token.Workers} workers, continues the runs in '{path}', and the old one no "
            + "longer does. Start the relay and the machines with it.");
        return token;
    }

    /// <summary>Prints a token with the given addresses or this machine's, followed by those of the run's own token.</summary>
    private static JoinToken PrintActive(string logs, HostAndPort[] addresses)
    {
        JoinToken token = FindInActiveRun(logs, addresses)
            ?? throw new LaunchException($"No run with a token is using {logs}. To create the token of a new run, pass --workers.");
        TokenArgument.Print(token);
        Console.Error.WriteLine("This token belongs to the active run. For a new run, pass --workers.");
        return token;
    }

    private static JoinToken? FindInActiveRun(string logs, HostAndPort[] addresses)
    {
        if (LogDirectory.ConfigInUse(logs) is not { } config) return null;
        var options = DpwaOptions.Load(config);
        if (options is not { Discovery.Gossip: { } workers, ClusterKey.File: { } file }) return null;
        if (options.Workers.FirstOrDefault(RunningCluster.IsHere) is not { } own) return null;

        IEnumerable<WorkerAddress> first = addresses.Select(address => address.Of(own)).DefaultIfEmpty(own);
        IEnumerable<WorkerAddress> rendezvous = options.Discovery.Seeds.Select(address => HostAndPort.TryParse(address)!.Anyone)
            .Where(address => !HostAndPort.IsLoopback(address.Host));
        string key = SecretFile.ReadSecret(options.Locate(file), "the cluster key").Trim();
        return JoinToken.Of(key, workers, first.Concat(rendezvous))?.ForCluster(options.Cluster);
    }

    private static HostAndPort Parse(string text)
    {
        // An option, a user name or a lone port would pass for a host, and the mistake would show only on the other machines.
        bool isMistake = text.StartsWith('-') || text.Contains('@') || text.All(char.IsAsciiDigit);
        if (!isMistake && HostAndPort.TryParse(text) is { } address) return address;
        throw new LaunchException($"{Words.Quote(text)} is not a host with an optional port, such as relay.example.com:23700.");
    }
}
