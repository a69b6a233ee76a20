using System.CommandLine;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Configuration;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class TokenCommand : DpwaCommand
{
    private readonly Argument<string[]> _addresses = new("HOST:PORT")
    {
        Description = "Addresses or DNS names of the relays, or of machines that train and have an open port. "
            + $"The default port is {HostAndPort.DefaultPort}.",
        Arity = new(0, JoinToken.MaxAddresses),
    };
    private readonly Option<int> _workers =
        Value<int>("--workers", "N", "Maximum number of workers on all machines.").AtLeast(1).AtMost(WorkerNames.MaxWorkers);

    public TokenCommand()
        : base(
            "token",
            "Create the token of a new run, before any machine has started.",
            "dpwa token --workers 8 relay.example.com",
            "dpwa token --workers 4 10.0.0.1 10.0.0.2:24000 > token.txt")
    {
        _workers.Required = true;
        Add(_addresses);
        AddOptions(_workers);
    }

    protected override Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        WorkerAddress[] addresses = [.. arguments.GetValue(_addresses)?.Select(Parse) ?? []];
        if (addresses is [])
            throw new LaunchException("Name a relay or a machine with an open port, as in 'dpwa token --workers 8 relay.example.com'.");
        int workers = arguments.GetValue(_workers);
        Console.Out.WriteLine(JoinToken.Of(JoinToken.NewKey(), workers, addresses)!.Encode());
        Console.Error.WriteLine($"Workers will connect to {string.Join(" or ", addresses.Select(address => address.Address))}. "
            + "The token contains the run's secret key, so treat it like a password.");
        return Task.FromResult(ExitCode.Ok);
    }

    /// <summary>Also rejects an option, a lone port and a user name, which would be found out only on the machines.</summary>
    private static WorkerAddress Parse(string text) =>
        (text.StartsWith('-') || text.Contains('@') || text.All(char.IsAsciiDigit) ? null : HostAndPort.TryParse(text)?.Anyone)
        ?? throw new LaunchException($"{Words.Quote(text)} is not a host with an optional port, such as relay.example.com:23700.");
}
