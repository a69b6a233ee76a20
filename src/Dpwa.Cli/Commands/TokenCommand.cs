using System.CommandLine;
using Dpwa.Configuration;
using Dpwa.Security;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class TokenCommand : DpwaCommand
{
    private readonly Argument<string[]> _addresses = new("HOST:PORT")
    {
        Description = "Addresses or DNS names of the relays, or of machines that train and have an open port. "
            + $"The default port is {HostAndPort.DefaultPort}.",
        Arity = new(1, JoinToken.MaxAddresses),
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
        IEnumerable<WorkerAddress> addresses = arguments.GetRequiredValue(_addresses).Select(text =>
            (text.StartsWith('-') ? null : HostAndPort.TryParse(text)?.Anyone)
            ?? throw new LaunchException($"{Words.Quote(text)} is not a reachable host with an optional port, such as 203.0.113.5:23700."));
        Console.Out.WriteLine(JoinToken.Of(JoinToken.NewKey(), arguments.GetValue(_workers), addresses)!.Encode());
        return Task.FromResult(ExitCode.Ok);
    }
}
