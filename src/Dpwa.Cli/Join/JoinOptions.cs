using System.CommandLine;
using System.CommandLine.Parsing;
using System.Net;
using Dpwa.Cli.Estimate;
using Dpwa.Cli.Run;
using Dpwa.Configuration;
using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using Dpwa.Transport.Sockets;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Join;

/// <summary>The options of <c>dpwa run</c> for a run whose machines join with a token.</summary>
/// <remarks>
/// <c>dpwa run</c> calls <see cref="Problem"/> while it parses the command line, and <see cref="Request"/> afterwards.
/// Inviting and joining lead to the same kind of request, because the inviting machine creates a token and then joins with
/// it.
/// </remarks>
/// <param name="workers">The option for the number of workers.</param>
/// <param name="names">The option for the workers to start.</param>
/// <param name="torchrun">The options that also torchrun has.</param>
internal sealed class JoinOptions(Option<int?> workers, Option<string[]> names, TorchrunOptions torchrun)
{
    private readonly Option<bool> _invite =
        Flag("--invite", "Start a run, and print the command with which other machines join it. Requires --workers.");
    private readonly Option<string?> _join = new("--join")
    {
        Description = $"Join the run of a token, or of a file that contains one. [default: {TokenArgument.Variable}]",
        HelpName = "TOKEN",
        Arity = ArgumentArity.ZeroOrOne,
    };
    private readonly Option<string?> _run = RunName("With --join, the run to start or continue, if several share the token.");
    private readonly Option<HostAndPort?> _address =
        Address("--address", "Address at which others reach this machine. [default: detected]");
    private readonly Option<int?> _port = Value<int?>(
        "--port", "PORT", $"Port to listen on. [default: that of --address, {HostAndPort.DefaultPort} with --invite, or a free one]")
        .AtLeast(1).AtMost(IPEndPoint.MaxPort);
    private readonly Option<HostAndPort?> _via =
        Address("--via", "With --join, connect to this address instead of the token's, such as a tunnel.");
    private readonly Option<double?> _wait = Value<double?>(
        "--wait", "SECONDS",
        $"Time to wait for a rank ({RankSearch.DefaultWait.TotalSeconds}), and then for all workers "
            + $"({Gathering.DefaultWait.TotalSeconds} if the token is from --invite, otherwise 0).")
        .AtLeast(0).AtMostADay();

    public Option[] All => [_invite, _join, _run, _address, _port, _via, _wait];

    /// <summary>Returns what is wrong with a combination of options, or null. An estimate may plan any number of workers.</summary>
    public string? Problem(CommandResult result, bool isEstimate)
    {
        bool Has(Option option) => result.GetResult(option) is { Implicit: false };
        string? perMachine = result.GetResult(torchrun.PerMachine)?.TypedName();
        return (Has(_invite), Has(_join)) switch
        {
            (true, true) => "--invite and --join cannot be combined. To invite from a machine that has joined, run 'dpwa token' there.",
            (true, _) or (_, true) when torchrun.Standalone(result) is { } option =>
                $"{option.Name} cannot be combined with --invite or --join, which are for several machines. Remove it.",
            (true, _) when !Has(workers) => "--invite requires --workers, the total number of workers on all machines.",
            (_, false) when Has(_run) => "--run requires --join.",
            (true, _) when Has(_via) => "--via requires --join. To put another address into the token, use --address.",
            (_, true) when Has(workers) && !isEstimate =>
                "--workers cannot be combined with --join. To start several workers here, use --nproc-per-node.",
            _ when Has(names) && perMachine is not null => $"--names and {perMachine} cannot be combined.",
            (false, false) when Has(workers) && perMachine is not null =>
                $"--workers and {perMachine} mean the same without --invite. Pass only one of them.",
            (false, false) when All.FirstOrDefault(Has) is { } option => $"{option.Name} requires --invite or --join.",
            _ => null,
        };
    }

    /// <summary>Returns the run that these options would start, for an estimate. Fewer machines may join than a token allows.</summary>
    /// <exception cref="DpwaConfigurationException">The token is invalid.</exception>
    public PlannedRun Plan(ParseResult arguments, Prices prices)
    {
        int? count = arguments.GetValue(workers);
        if (arguments.GetResult(_join) is null)
            return new PlannedRun(count, arguments.GetValue(_invite) ? PlannedRun.WithInvitation : null, prices);
        JoinToken token = TokenArgument.Read(arguments.GetValue(_join), "--join");
        return new PlannedRun(count ?? token.Workers, PlannedRun.WithRelay, prices);
    }

    /// <summary>Returns the request; null without --invite and --join.</summary>
    /// <exception cref="LaunchException">The options do not fit each other.</exception>
    /// <exception cref="DpwaConfigurationException">The token is invalid.</exception>
    public JoinRequest? Request(ParseResult arguments, string? method, int? local)
    {
        JoinToken? token = arguments.GetResult(_join) is null ? null : TokenArgument.Read(arguments.GetValue(_join), "--join");

        // The workers inherit this process's variables, and programs log theirs.
        Environment.SetEnvironmentVariable(TokenArgument.Variable, null);
        if (token is null && !arguments.GetValue(_invite)) return null;

        HostAndPort? address = arguments.GetValue(_address);
        if (token is null)
        {
            // --invite is 'dpwa token' with the address of this machine, followed by --join.
            address = new(address?.Host ?? OwnAddress.Find(), address?.Port ?? arguments.GetValue(_port) ?? HostAndPort.DefaultPort);
            token = JoinToken.Create(arguments.GetValue(workers)!.Value, method, address.Anyone);
        }

        int count = token.Workers;
        IReadOnlyList<string> chosen = [.. arguments.GetList(names).Distinct()];
        if (local > count)
            throw new LaunchException($"This machine would start {local} workers, but the whole run has only {count} workers.");
        if (chosen.FirstOrDefault(name => WorkerNames.IndexOf(name, count) is null) is { } unknown)
            throw new LaunchException($"Unknown worker {Words.Quote(unknown)}. The workers of this run are named w1 to w{count}.");
        return new(token, local, chosen, arguments.GetValue(_wait) is { } wait ? TimeSpan.FromSeconds(wait) : null)
        {
            Invites = arguments.GetValue(_invite),
            Run = arguments.GetValue(_run),
            Address = address,
            Port = arguments.GetValue(_port),
            Via = arguments.GetValue(_via),
        };
    }
}
