using System.CommandLine;
using System.Globalization;
using System.Net;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using Dpwa.Relays;
using Dpwa.Relays.Store;
using Dpwa.Storage;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.Logging;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa relay</c>, which admits and connects workers without training itself.</summary>
/// <remarks>
/// Several named runs can share a token and a port. A <see cref="RelayHost"/> has one <see cref="Relay"/> for each of them,
/// and serves the connections in the background. This class sets it up, polls it for changes to print, and saves the kept
/// models when the user stops the command.
/// </remarks>
internal sealed class RelayCommand : DpwaCommand
{
    /// <summary>The name of the run that workers join without <c>--run</c>.</summary>
    private const string UnnamedRun = "";

    /// <summary>How often the relay prints changes and closes idle runs.</summary>
    private static readonly TimeSpan ReportInterval = TimeSpan.FromMilliseconds(500);

    private readonly Argument<string?> _token = TokenArgument.Optional();
    private readonly Option<int?> _port =
        Value<int?>("--port", "PORT", "Port to listen on. [default: the port in the token]").AtLeast(1).AtMost(IPEndPoint.MaxPort);

    private readonly Option<string?> _keep = Value<string?>(
        "--keep", "DIR", "Keep the models in this folder, for 'dpwa pull' and for new workers after all have been lost.");

    private readonly Option<double> _saveInterval =
        Value("--save-every", "SECONDS", "Time between two saves of the model (with --keep).", 60.0).AtLeast(1).AtMostADay();

    public RelayCommand()
        : base(
            "relay",
            "Admit the workers of a run, connect those that cannot reach each other, and keep its model.",
            "dpwa relay token.txt --keep runs",
            "dpwa relay --port 8443")
    {
        Add(_token);
        AddOptions(_port, _keep, _saveInterval);
        Validators.Add(result =>
        {
            if (result.GetResult(_saveInterval) is { Implicit: false } && result.GetResult(_keep) is null)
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
            LoggerFactory = new Logger(UnnamedRun),
        };
        using IDisposable housekeeping = Housekeeping.Start();
        using var quit = new Quit(readsKeys: false, ct);
        await using SocketHost host = RelayNetwork.Start(options, ClusterKey.Parse(path: null, token.Key).Mint(token.Cluster, Relay.Name));
        string? folder = arguments.GetValue(_keep);
        var relay = new RelayHost(options, host, CreateRelay, StartModelStore);
        if (folder is not null)
        {
            // With a world size of 1, a program trains as it would without Dpwa, and has no ledger to continue from.
            if (token.Workers == 1)
                throw new LaunchException("--keep requires a token for at least 2 workers. It is enough to start one of them.");
            Writable.Require(FileOf(UnnamedRun).Newest);
            Say($"The relay keeps the model in {FileOf(UnnamedRun).Newest}. A run with a name gets a subfolder.");
            IEnumerable<string> names = new DirectoryInfo(folder).GetDirectories().Select(one => one.Name).Order(StringComparer.Ordinal);
            foreach (string name in names.Where(name => TextRules.Run(name) is null && FileOf(name).Exists))
            {
                relay.Add(name);
                Say($"It has the model of {Words.Run(name)}.");
            }
        }

        relay.Open(UnnamedRun);
        try
        {
            host.Listen(new WorkerAddress(Relay.Name, OwnAddress.AllAddresses, port), relay.Endpoint.Connections.AcceptedAsync);
        }
        catch (DpwaBindException e)
        {
            throw new LaunchException($"Cannot listen on port {port}: {e.InnerException!.Message}. Stop the program that uses it, or "
                + "forward the token's port to another one and pass --port.", e);
        }

        Say($"The relay listens on port {port}, for up to {Screen.Plural(token.Workers, "worker")}.");
        await ReportAsync(relay, token.Workers, quit.Token);
        bool isSaved = SaveModels(relay);
        Say($"The relay has stopped, after forwarding {Numbers.Bytes(relay.BytesForwarded)}.");
        return isSaved ? ExitCode.Ok : ExitCode.Failed;

        KeptFile FileOf(string run) => new(Path.GetFullPath(Path.Combine(folder!, run, $"{token.Cluster}.safetensors")));

        Relay CreateRelay(string run)
        {
            var created = new Relay(options with { Run = run, LoggerFactory = new Logger(run) }, host);
            RememberEnd(created.Admission, created.Endpoint.Options.Scope);
            return created;
        }

        void StartModelStore(Relay run)
        {
            if (folder is not null)
                ModelStore.Start(run, FileOf(run.Endpoint.Options.Run), TimeSpan.FromSeconds(arguments.GetValue(_saveInterval)));
        }
    }

    /// <summary>Saves the work that has arrived since the last save, because its workers may be gone. Returns false on failure.</summary>
    private static bool SaveModels(RelayHost host)
    {
        bool areSaved = true;
        foreach (Relay relay in host.Relays)
        {
            if (relay.ModelStore is not { } store) continue;
            string run = relay.Endpoint.Options.Run;

            // The relay may be killed while it saves, and could print nothing then, so it warns beforehand.
            if (store.HasUnsaved) Say("Saving the model before the relay stops. If it is killed now, only the last save remains.", run);
            if (store.SaveAndStop()) continue;
            Say("The relay could not save its newest model. Unless a worker still has it, the work since the last save is lost.", run);
            areSaved = false;
        }

        return areSaved;
    }

    /// <summary>
    /// Keeps the only state that a restart would lose: that the run has ended or is suspended, so that a late machine does
    /// not train it again.
    /// </summary>
    private static void RememberEnd(Admission admission, string cluster)
    {
        const string entry = "ended";
        if (StateStore.OfRun(cluster) is not { } store) return;
        if (store.Read(entry)?.Split(' ') is [var how, var by] && Enum.TryParse(how, out RankAction end) && int.TryParse(by, out int rank))
            admission.End = new(end, rank);
        admission.Ended += report => BestEffort.Run(() => store.Write(entry, $"{report.Action} {report.Rank}"));

        const string suspension = "suspended";
        if (int.TryParse(store.Read(suspension), out int suspendedBy)) admission.SuspendedBy = suspendedBy;
        admission.SuspensionChanged += worker => store.TryWrite(suspension, $"{worker}");
    }

    /// <summary>Prints each change until the user stops the relay. A console that blocks does not hold up the traffic.</summary>
    private static async Task ReportAsync(RelayHost host, int workers, CancellationToken ct)
    {
        Dictionary<string, HashSet<string>> connectedByRun = [];
        HashSet<string> endedRuns = [];
        while (!ct.IsCancellationRequested)
        {
            foreach (Relay relay in host.Relays)
            {
                string run = relay.Endpoint.Options.Run;
                HashSet<string> connected = connectedByRun.GetValueOrDefault(run) ?? [];
                connectedByRun[run] = connected;
                ReportConnections(relay, connected, workers);

                if (relay.Admission.End is not { } end || endedRuns.Contains(run)) continue;
                endedRuns.Add(run);
                string outcome = end.Action == RankAction.Stop ? "was stopped" : "is complete";
                Say($"The run {outcome}. Machines that join from now on exit without training.", run);
            }

            host.CloseIdle();
            await Task.Delay(ReportInterval, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Brings the set of connected workers up to date, and prints each change.</summary>
    private static void ReportConnections(Relay relay, HashSet<string> connected, int workers)
    {
        string run = relay.Endpoint.Options.Run;
        string traffic = $"{Numbers.Bytes(relay.BytesForwarded)} forwarded";
        string[] connectedNow = relay.CircuitBroker.Connected;
        foreach (string name in connected.Except(connectedNow).ToList())
        {
            connected.Remove(name);
            Say($"{name} disconnected ({connected.Count} of {workers} workers, {traffic}).", run);
        }

        foreach (string name in connectedNow)
        {
            bool isNew = connected.Add(name);
            if (isNew) Say($"{name} connected ({connected.Count} of {workers} workers, {traffic}).", run);
        }
    }

    private static void Say(string text, string run = UnnamedRun)
    {
        string time = TimeProvider.System.GetLocalNow().ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture);
        Console.Out.WriteLine($"{Ansi.OnOutput.Colour(time, Ansi.Dim)}  {(run is UnnamedRun ? "" : $"{run}: ")}{text}");
    }

    /// <summary>Prints the messages about the model. Clients without the key are not worth a line on an open port.</summary>
    private sealed class Logger(string run) : SingleLogger
    {
        public override void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            string text = $"{formatter(state, exception)}{exception}";
            if (eventId.Name is not (nameof(LogMessages.ClientRejected) or nameof(LogMessages.PeerLeft)))
                Say(logLevel >= LogLevel.Error ? Ansi.OnOutput.Colour(text, Ansi.Red) : text, run);
        }
    }
}
