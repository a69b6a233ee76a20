using System.CommandLine;
using System.Globalization;
using System.Net;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Keeping;
using Dpwa.Monitoring;
using Dpwa.Storage;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.Logging;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class RelayCommand : DpwaCommand
{
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(500);

    private readonly Argument<string?> _token = new("TOKEN")
    {
        Description = $"The token of the run, or a file that contains it. [default: {TokenArgument.Variable}]",
        Arity = ArgumentArity.ZeroOrOne,
    };
    private readonly Option<int?> _port =
        Value<int?>("--port", "PORT", "Port to listen on. [default: the port in the token]").AtLeast(1).AtMost(IPEndPoint.MaxPort);

    private readonly Option<string?> _keep = Value<string?>(
        "--keep", "DIR", "Keep the model in this folder, for 'dpwa pull' and for new workers after all have been lost.");

    private readonly Option<double> _interval =
        Value("--save-every", "SECONDS", "Time between two saves of the model (with --keep).", 60.0).AtLeast(1).AtMostADay();

    public RelayCommand()
        : base(
            "relay",
            "Admit the workers of a run, connect those that cannot reach each other, and keep its model.",
            "dpwa relay token.txt --keep runs",
            "dpwa relay --port 8443")
    {
        Add(_token);
        AddOptions(_port, _keep, _interval);
        Validators.Add(result =>
        {
            if (result.GetResult(_interval) is { Implicit: false } && result.GetResult(_keep) is null)
                result.AddError("--save-every requires --keep.");
        });
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        JoinToken token = TokenArgument.Read(arguments.GetValue(_token), "'dpwa relay'");
        int port = arguments.GetValue(_port) ?? (await LocalAddresses.FindOwnAsync(token.Addresses) ?? token.Addresses[0]).Port;
        var options = new DpwaOptions
        {
            Cluster = token.Cluster,
            Discovery = new() { Gossip = token.Workers },
            LoggerFactory = new Logger(),
        };
        using IDisposable housekeeping = Housekeeping.Start();
        using var quit = new Quit(readsKeys: false, ct);
        await using var host = new SocketHost(options, ClusterKey.Parse(path: null, token.Key).Mint(token.Cluster, Relay.Name));
        var relay = new Relay(options, host);
        RememberEnd(relay.Admission, token.Cluster);
        if (arguments.GetValue(_keep) is { } folder)
        {
            // With a world size of 1, a program trains as it would without Dpwa, and has no ledger to continue from.
            if (token.Workers == 1)
                throw new LaunchException("--keep requires a token for at least 2 workers. It is enough to start one of them.");
            var file = new KeptFile(Path.GetFullPath(Path.Combine(folder, $"{token.Cluster}.safetensors")));
            Writable.Require(file.Newest);
            Say($"The relay keeps the model in {file.Newest}.");
            Keeper.Start(relay, file, TimeSpan.FromSeconds(arguments.GetValue(_interval)));
        }

        try
        {
            host.Listen(new(Relay.Name, OwnAddress.AllAddresses, port), relay.Endpoint.Connections.AcceptedAsync);
        }
        catch (DpwaBindException e)
        {
            throw new LaunchException($"Cannot listen on port {port}: {e.InnerException!.Message}. Stop the program that uses it, or "
                + "forward the token's port to another one and pass --port.", e);
        }

        Say($"The relay listens on port {port}, for up to {Screen.Plural(token.Workers, "worker")}.");
        await ReportAsync(relay, token.Workers, quit.Token);
        Say($"The relay has stopped, after forwarding {Numbers.Bytes(relay.BytesForwarded)}.");
        return ExitCode.Ok;
    }

    /// <summary>
    /// Keeps the only state that a restart would lose: that the run has ended, so that a late machine does not train it again.
    /// </summary>
    private static void RememberEnd(Admission admission, string cluster)
    {
        const string entry = "ended";
        if (StateStore.OfRun(cluster) is not { } store) return;
        if (store.Read(entry)?.Split(' ') is [var how, var by] && Enum.TryParse(how, out RankAction end) && int.TryParse(by, out int rank))
            admission.End = new(end, rank);
        admission.Ended += report => BestEffort.Run(() => store.Write(entry, $"{report.Action} {report.Rank}"));
    }

    /// <summary>Prints each change until the user stops the relay. A console that blocks does not hold up the traffic.</summary>
    private static async Task ReportAsync(Relay relay, int workers, CancellationToken ct)
    {
        HashSet<string> connected = [];
        for (bool hasEnded = false; !ct.IsCancellationRequested; await Pause())
        {
            string[] now = relay.Switchboard.Connected;
            string traffic = $"{Numbers.Bytes(relay.BytesForwarded)} forwarded";
            foreach (string name in connected.Except(now).ToList().Where(connected.Remove))
                Say($"{name} disconnected ({connected.Count} of {workers} workers, {traffic}).");
            foreach (string name in now.Where(connected.Add))
                Say($"{name} connected ({connected.Count} of {workers} workers, {traffic}).");
            if (hasEnded || relay.Admission.End is not { } end) continue;
            hasEnded = true;
            string outcome = end.Action == RankAction.Stop ? "was stopped" : "is complete";
            Say($"The run {outcome}. Machines that join from now on exit without training.");
        }

        async Task Pause() => await Task.Delay(Interval, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static void Say(string text)
    {
        string time = TimeProvider.System.GetLocalNow().ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture);
        Console.Out.WriteLine($"{Ansi.OnOutput.Colour(time, Ansi.Dim)}  {text}");
    }

    /// <summary>Prints the messages about the model. Clients without the key are not worth a line on an open port.</summary>
    private sealed class Logger : SingleLogger
    {
        public override void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            string text = $"{formatter(state, exception)}{exception}";
            if (eventId.Name is not (nameof(LogMessages.ClientRejected) or nameof(LogMessages.PeerLeft)))
                Say(logLevel >= LogLevel.Error ? Ansi.OnOutput.Colour(text, Ansi.Red) : text);
        }
    }
}
