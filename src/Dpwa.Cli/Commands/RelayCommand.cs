using System.CommandLine;
using System.Net;
using System.Runtime.InteropServices;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Relaying;
using Dpwa.Cli.Watch;
using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using Dpwa.Relays;
using Dpwa.Relays.Service;
using Dpwa.Relays.Store;
using Dpwa.Storage;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;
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
    /// <summary>How often the relay prints changes and closes idle runs.</summary>
    private static readonly TimeSpan ReportInterval = TimeSpan.FromMilliseconds(500);

    private readonly Argument<string?> _token = TokenArgument.Optional();
    private readonly Option<int?> _port =
        Value<int?>("--port", "PORT", "Port to listen on. [default: the port in the token]").AtLeast(1).AtMost(IPEndPoint.MaxPort);

    private readonly Option<string?> _keep = Value<string?>(
        "--keep", "DIR", "Keep the models in this folder, for 'dpwa pull' and for new workers after all have been lost.");

    private readonly Option<double> _saveInterval =
        Value("--save-every", "SECONDS", "Time between two saves of the model (with --keep).", RefreshSchedule.DefaultMinPause.TotalSeconds)
            .AtLeast(1).AtMostADay();

    private readonly Option<IPEndPoint?> _metrics = MetricsServer.NewOption();

    public RelayCommand()
        : base(
            "relay",
            "Admit the workers of a run, connect those that cannot reach each other, and keep its model.",
            "dpwa relay token.txt --keep runs",
            "dpwa relay --port 8443")
    {
        Add(_token);
        AddOptions(_port, _keep, _saveInterval, _metrics);
        Validators.Add(result =>
        {
            if (result.GetResult(_saveInterval) is { Implicit: false } && result.GetResult(_keep) is null)
                result.AddError("--save-every requires --keep.");
        });
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        SurviveFileSizeLimit();
        JoinToken token = TokenArgument.Read(arguments.GetValue(_token), "'dpwa relay'");
        int port = arguments.GetValue(_port) ?? (await LocalAddresses.FindOwnAsync(token.Addresses) ?? token.Addresses[0]).Port;
        using KeepFolder? keep = LockFolder(arguments.GetValue(_keep), token);
        RelayFolder? kept = keep?.Claim(token);
        var saveInterval = TimeSpan.FromSeconds(arguments.GetValue(_saveInterval));

        using var log = new RelayLog(Console.Out);
        using IDisposable housekeeping = Housekeeping.Start();
        using var quit = new Quit(readsKeys: false, ct);
        WorkerIdentity identity = token.Mint(Relay.Name);
        await using SocketHost network = RelayNetwork.Start(OptionsOf(""), identity);
        var host = new RelayHost(OptionsOf, network)
        {
            Folder = kept ?? FolderInHome(token),
            LoadModel = kept is null ? null : LoadModel,
            MaxConnections = RelayNetwork.ReserveConnections(token.Workers),
        };
        await using MetricsServer? metrics = await MetricsServer.StartAsync(host, arguments.GetValue(_metrics), ct);
        Listen(network, port, host);
        if (metrics is not null) log.Say($"The relay serves its health at {metrics.Url}/healthz, and its metrics at /metrics.");
        if (kept is not null) DescribeFolder(kept, log);
        log.Say($"The relay listens on port {port}, for up to {Screen.Plural(token.Workers, "worker")}.");

        bool isSaved;
        try
        {
            await ServeAsync(host, log, quit.Token);
        }
        finally
        {
            isSaved = SaveRuns(host, log);
        }

        log.Say($"The relay has stopped, after forwarding {Numbers.Bytes(host.BytesForwarded)}.");
        return isSaved ? ExitCode.Ok : ExitCode.Failed;

        DpwaOptions OptionsOf(string run) =>
            new() { Cluster = token.Cluster, Run = run, Discovery = new() { Gossip = token.Workers }, LoggerFactory = log.For(run) };

        ValueTask LoadModel(Relay relay)
        {
            // The runtime would take new memory for this model, and keep that of the closed runs until its next collection.
            GC.Collect();
            RelayStore.Start(relay, kept.ModelOf(relay.Endpoint.Options.Run), saveInterval);
            return ValueTask.CompletedTask;
        }
    }

    private static KeepFolder? LockFolder(string? path, JoinToken token)
    {
        if (path is null) return null;

        // With a world size of 1, a program trains as it would without Dpwa, and has no ledger to continue from.
        if (token.Workers == 1)
            throw new LaunchException("--keep requires a token for at least 2 workers. It is enough to start one of them.");
        return KeepFolder.Lock(path, remedy: "Stop it, or choose another folder.");
    }

    /// <summary>Makes a write beyond <c>ulimit -f</c> fail like one to a full disk. By default, its signal ends the process.</summary>
    private static void SurviveFileSizeLimit()
    {
        const PosixSignal fileSizeLimitExceeded = (PosixSignal)25;
        if (OperatingSystem.IsWindows()) return;

        // Another thread handles the signal, and may get that of the last line after the command has returned. So the handler stays.
        _ = GCHandle.Alloc(PosixSignalRegistration.Create(fileSizeLimitExceeded, signal => signal.Cancel = true));
    }

    /// <summary>A relay that keeps no models still remembers which runs have ended. Returns null without a home folder.</summary>
    private static RelayFolder? FolderInHome(JoinToken token) =>
        StateStore.OfRun(token.Cluster) is { } state ? new RelayFolder(state.Folder, token.Cluster) : null;

    private static void Listen(SocketHost network, int port, RelayHost host)
    {
        try
        {
            network.Listen(new WorkerAddress(Relay.Name, OwnAddress.AllAddresses, port), host.AcceptedAsync);
        }
        catch (DpwaBindException e)
        {
            throw new LaunchException($"Cannot listen on port {port}: {e.InnerException!.Message}. Stop the program that uses it, or "
                + "forward the token's port to another one and pass --port.", e);
        }
    }

    private static void DescribeFolder(RelayFolder folder, RelayLog log)
    {
        log.Say($"The relay keeps the model in {folder.ModelOf("").Newest}. A run with a name gets a subfolder.");
        int runs = folder.Runs.Count();
        if (runs > 0) log.Say($"The folder has {Screen.Plural(runs, "run")}. See 'dpwa runs'.");
    }

    /// <summary>Logs each change, and closes idle runs, until the user stops the relay.</summary>
    private static async Task ServeAsync(RelayHost host, RelayLog log, CancellationToken ct)
    {
        var report = new RelayReport(host, log);
        while (!ct.IsCancellationRequested)
        {
            report.Update();
            host.CloseIdle();
            await Task.Delay(ReportInterval, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Saves the work that has arrived since the last save, because its workers may be gone. Returns false on failure.</summary>
    private static bool SaveRuns(RelayHost host, RelayLog log)
    {
        bool areSaved = true;
        foreach (HostedRun run in host.Runs)
        {
            areSaved &= run.TrySaveEnd();
            if (run.Relay.RelayStore is not { } store) continue;

            // The relay may be killed while it saves, and could print nothing then, so it warns beforehand.
            if (store.HasUnsaved)
                log.Say("Saving the model before the relay stops. If it is killed now, only the last save remains.", run.Name);
            if (store.SaveAndStop()) continue;
            log.Say(
                "The relay could not save its newest model. Unless a worker still has it, the work since the last save is lost.", run.Name);
            areSaved = false;
        }

        return areSaved;
    }
}
