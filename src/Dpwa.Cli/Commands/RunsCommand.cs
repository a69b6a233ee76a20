using System.CommandLine;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Relaying;
using Dpwa.Hosting;
using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using Dpwa.Transport;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa runs</c>, which lists the runs of a relay.</summary>
internal sealed class RunsCommand : DpwaCommand
{
    private readonly Argument<string?> _token = TokenArgument.Optional();
    private readonly Option<bool> _json = CommonOptions.JsonOption();

    public RunsCommand()
        : base("runs", "List the runs that the relay keeps, with their progress, size and age.", "dpwa runs token.txt")
    {
        Add(_token);
        Add(_json);
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        JoinToken token = TokenArgument.Read(arguments.GetValue(_token), "'dpwa runs'");
        (WorkerAddress relay, Schema.RunList list) = await AskAsync(token, ct);
        if (arguments.GetValue(_json))
            Json.Print(CatalogTable.ToJson(list));
        else
            CatalogTable.Print(list, relay);
        return ExitCode.Ok;
    }

    /// <summary>Returns the list of the first relay that keeps models, or else that of any relay.</summary>
    /// <exception cref="LaunchException">No relay answers.</exception>
    private static async Task<(WorkerAddress, Schema.RunList)> AskAsync(JoinToken token, CancellationToken ct)
    {
        const string name = WorkerAddress.Operator;
        var options = new DpwaOptions { Cluster = token.Cluster, Timeout = TimeSpan.FromSeconds(10) };
        await using var host = new SocketHost(options, token.Mint(name));
        (WorkerAddress, Schema.RunList)? withoutModels = null;
        string? why = null;
        foreach (WorkerAddress address in token.Addresses)
        {
            using var query = new WorkerQuery(host, name, address, options);
            try
            {
                Schema.RunList list = await query.ListRunsAsync(ct);
                if (list.KeepsModels) return (address, list);
                withoutModels ??= (address, list);
            }
            catch (TransportException e)
            {
                why ??= Explain(address, e.Failure);
            }
        }

        return withoutModels ?? throw new LaunchException($"Cannot list the runs: {why}");
    }

    private static string Explain(WorkerAddress address, Failure failure)
    {
        if (failure.IsAway) return $"{failure.Text}. Check that 'dpwa relay' runs there.";
        bool isExplained = failure.CloseReason != CloseReason.None || failure.Kind == FailureKind.NotAuthenticated;
        if (isExplained) return RankContacts.Explain(new RankReply(address, Answer: null, failure));
        return $"no relay answers at {address}. For a run without a relay, use 'dpwa status'.";
    }
}
