using System.CommandLine;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using Dpwa.Relays;
using Dpwa.Relays.Service;
using Dpwa.Relays.Store;
using Dpwa.StateTransfer;
using Dpwa.Storage;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;
using Spectre.Console;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa pull</c>, which saves the model of a run as a safetensors file, or gives it to a program.</summary>
/// <remarks>
/// The command authenticates with the token's key, but takes no rank. It asks the token's addresses for their manifests,
/// which describe the models that they offer, and downloads the most advanced one. A source may leave or replace its model
/// during the download, so each attempt chooses the source again.
/// </remarks>
internal sealed class PullCommand : DpwaCommand
{
    /// <summary>The number of downloads that may fail, because their source has left or has replaced its model.</summary>
    private const int MaxAttempts = 3;

    private readonly Argument<string?> _token = TokenArgument.Optional();
    private readonly Argument<string?> _file =
        new("FILE") { Description = "The safetensors file to write.", Arity = ArgumentArity.ZeroOrOne };
    private readonly Option<string?> _run = CommonOptions.RunName("Name of the run, as given to 'dpwa run'.");
    private readonly Option<string?> _config =
        CommonOptions.Value<string?>("--config", "FILE", "Configuration file for PROGRAM. [default: dpwa.yaml if it exists]");

    /// <summary>The program and its arguments; null to write a file.</summary>
    private string[]? _program;

    public PullCommand()
        : base(
            "pull",
            "Download a run's weights. With '-- PROGRAM ARGS' in place of FILE, let your program write the final model.",
            "dpwa pull token.txt model.safetensors",
            "dpwa pull --run lora-r16 model.safetensors",
            "dpwa pull token.txt -- train.py --epochs 3")
    {
        Add(_token);
        Add(_file);
        Add(_run);
        Add(_config);
    }

    /// <summary>Takes the words after <c>dpwa pull</c>, and returns the parser's arguments, which lack the program.</summary>
    public string[] Prepare(string[] words)
    {
        int dashes = words.IndexOf(LaunchArguments.Dashes);
        _program = dashes < 0 ? null : words[(dashes + 1)..];
        return [Name, .. dashes < 0 ? words : words[..dashes]];
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string? first = arguments.GetValue(_token);
        string? second = arguments.GetValue(_file);
        string run = arguments.GetValue(_run) ?? "";
        if (_program is not null)
        {
            if (_program is [] || second is not null)
                throw new LaunchException("Pass either a file or a program, as in 'dpwa pull TOKEN -- PROGRAM ARGS'.");
            JoinToken ofProgram = TokenArgument.Read(first, "'dpwa pull'");
            using var pulled = new PulledRun(_program, arguments.GetValue(_config));
            bool hasModel = await TryPullAsync(ofProgram, run, RequireFinal, (copy, source) => Store(copy, source, pulled.Model));
            return hasModel ? await pulled.RunAsync(ct) : ExitCode.Failed;
        }

        // A single argument is the file.
        string path = second ?? first ?? "";
        if (Path.GetExtension(path) != ".safetensors")
        {
            throw new LaunchException("The last argument must name a safetensors file, as in 'dpwa pull TOKEN model.safetensors'. "
                + "To let your program write its own files, use 'dpwa pull TOKEN -- PROGRAM ARGS'.");
        }

        JoinToken token = TokenArgument.Read(second is null ? null : first, "'dpwa pull'");
        RequireWritable(path);
        bool isSaved = await TryPullAsync(token, run, check: static _ => { }, (copy, source) => Export(copy, source, path, run));
        return isSaved ? ExitCode.Ok : ExitCode.Failed;
    }

    /// <exception cref="LaunchException">No program can finish with the model.</exception>
    private static void RequireFinal(Manifest manifest)
    {
        const string remedy = "To get its present weights, use 'dpwa pull TOKEN model.safetensors'.";
        if (manifest.IsWeightsOnly) throw new LaunchException($"Cannot run the program: {Manifest.WhyWeightsOnly}.");
        if (!manifest.Offer.IsFinal)
            throw new LaunchException($"Cannot run the program: the run is unfinished, so it has no final model yet. {remedy}");
        if (manifest.Offer.Run > 1)
            throw new LaunchException($"Cannot run the program: it trains several times, and the run has only its last model. {remedy}");
    }

    private static void Store(PassiveCopy copy, PullClient source, PulledModel model)
    {
        model.File.Save(copy);
        Console.Out.WriteLine($"Downloaded {copy.Description} from {NameOf(source)}.");
    }

    private static void Export(PassiveCopy copy, PullClient source, string path, string run)
    {
        copy.Export(path);
        Manifest manifest = copy.Manifest;
        Console.Out.WriteLine($"Saved {copy.Description} from {NameOf(source)} to {path}.");
        if (!manifest.Offer.IsFinal && !manifest.IsOrphaned && source.Source == Relay.Name)
            Console.Out.WriteLine("The run goes on, and its workers may be ahead of the relay's copy.");
        if (!copy.Ledger.Plan.Exists || manifest.Offer.Run > 1) return;
        string when = manifest.Offer.IsFinal ? "" : " once the run is complete";
        string command = run is "" ? "dpwa pull TOKEN" : $"dpwa pull TOKEN --run {run}";
        Console.Out.WriteLine($"To get your program's own files{when}: {command} -- PROGRAM ARGS");
    }

    /// <summary>Checks that a file can be written, before the download. Missing folders are created.</summary>
    /// <exception cref="LaunchException">It cannot.</exception>
    private static void RequireWritable(string path)
    {
        try
        {
            if (Directory.Exists(path) || Path.EndsInDirectorySeparator(path))
                throw new IOException("it is a folder");
            new DurableFile(path).Dispose();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot write '{path}': {e.Message.TrimEnd('.')}. Choose another path.", e);
        }
    }

    /// <summary>Downloads the model of a run, with retries. Returns false if all have failed.</summary>
    /// <param name="token">The token.</param>
    /// <param name="run">The name of the run.</param>
    /// <param name="check">Throws if a model is not worth its download.</param>
    /// <param name="use">Receives the model, and its source.</param>
    private static async Task<bool> TryPullAsync(JoinToken token, string run, Action<Manifest> check, Action<PassiveCopy, PullClient> use)
    {
        string name = $"{RelayHost.PullPrefix}{Guid.NewGuid():N}";
        var options = new DpwaOptions { Cluster = token.Cluster, Run = run, Timeout = TimeSpan.FromSeconds(10) };
        await using var host = new SocketHost(options, token.Mint(name));
        var ownAddress = new WorkerAddress(name, Host: "", Port: 0);
        var self = new RpcEndpoint(ownAddress, options, new PeerList([]), new Random(), incarnation: 0, host, WorkerLog.Of(options));
        PassiveCopy? copy = null;
        for (int attempt = 1; attempt <= MaxAttempts; attempt++)
        {
            (PullClient reader, Manifest manifest) = await FindSourceAsync(self, token);
            check(manifest);
            if (copy is null || copy.Manifest.Layout.Fingerprint != manifest.Layout.Fingerprint) copy = new PassiveCopy(self, manifest);

            Failure failure = await DownloadAsync(self, reader, manifest, copy);
            if (failure.Exists)
            {
                string why = failure.Kind == FailureKind.NotReady ? $"{NameOf(reader)} has replaced its model" : failure.Text;
                Screen.PrintErrors($"Attempt {attempt} of {MaxAttempts} has failed: {why}.");
                continue;
            }

            use(copy, reader);
            if (manifest.Infinite is not "")
                Screen.PrintErrors($"The model's infinities, such as those in {manifest.Infinite}, are finite in the file. Restore them.");
            return true;
        }

        return false;
    }

    /// <summary>Returns the source with the most advanced model. Workers behind a relay are asked only if the relay has none.</summary>
    /// <exception cref="LaunchException">There is none.</exception>
    private static async Task<(PullClient, Manifest)> FindSourceAsync(RpcEndpoint self, JoinToken token)
    {
        (PullClient, Manifest Manifest)? best = null;
        string? why = null;
        foreach (WorkerAddress address in token.Addresses)
        {
            try
            {
                var client = new RendezvousClient(self, address);
                string name = await client.GreetAsync();
                bool hasModel = await ConsiderSourceAsync(name, () => self.Host.ConnectAsync(address));
                if (!hasModel && name == Relay.Name)
                {
                    foreach (string worker in Enumerable.Range(0, token.Workers).Select(WorkerNames.NameOf))
                        await ConsiderSourceAsync(worker, () => client.OpenCircuitAsync(worker));
                }

                why ??= best is null ? await ExplainNoModelAsync(self, address) : null;
            }
            catch (TransportException e)
            {
                why ??= RankContacts.ExplainToTool(address, e.Failure);
            }
        }

        return best ?? throw new LaunchException($"Cannot pull the model: {why}");

        // Asks a source for its manifest, and remembers it if it is the best so far. Returns whether it has a model.
        async Task<bool> ConsiderSourceAsync(string name, Func<ValueTask<IDuplex>> connect)
        {
            var reader = new PullClient(self, name, self.Options.Timeout, connect);
            Response<Manifest> response = await DescribeWhenLoadedAsync(reader);
            if (response.Failure.CloseReason != CloseReason.None)
                throw new TransportException(response.Failure);
            if (response.Failure.Kind == FailureKind.Busy)
                why = "the relay is replacing its copy. Try again in a moment.";
            if (response.Value is { } manifest && IsBetter(manifest, best?.Manifest))
                best = (reader, manifest);
            return response.IsSuccess;
        }
    }

    private static async Task<string> ExplainNoModelAsync(RpcEndpoint self, WorkerAddress address)
    {
        using var query = new WorkerQuery(self.Host, self.Name, address, self.Options);
        RosterAnswer roster = await query.AskAsync(RosterRequest.OnlyAsks);
        string run = self.Options.Run is "" ? "the run" : Words.Run(self.Options.Run);
        if (roster is { Machines: [], Occupant: [_, ..] other })
            return $"{run} has no model, but {Words.Run(other)} is training. To pull that one, add --run {other}.";
        return $"{run} has no model yet. A relay with --keep gets one after the first steps. To see which runs it has, use 'dpwa runs', "
            + "and select a named one with --run.";
    }

    /// <summary>Weights of unknown progress are better than none, but any model that has been trained is better still.</summary>
    private static bool IsBetter(Manifest manifest, Manifest? best) =>
        manifest.IsWeightsOnly ? best is null : manifest.Offer.Supersedes(best?.Offer ?? default);

    /// <summary>Asks a source for its manifest, and waits for as long as a relay says that it is loading the model.</summary>
    private static async Task<Response<Manifest>> DescribeWhenLoadedAsync(PullClient reader)
    {
        Response<Manifest> response = await reader.DescribeAsync();
        if (response.Failure.CloseReason == CloseReason.Loading)
            Console.Out.WriteLine("Waiting for the relay, which is loading the model from its disk.");

        // The relay holds each request for a while, so this needs no pause.
        while (response.Failure.CloseReason == CloseReason.Loading)
            response = await reader.DescribeAsync();
        return response;
    }

    private static string NameOf(PullClient reader) => reader.Source == Relay.Name ? "the relay" : reader.Source;

    private static Task<Failure> DownloadAsync(RpcEndpoint self, PullClient reader, Manifest manifest, PassiveCopy copy) => Screen.Create()
        .Progress()
        .Columns(new TaskDescriptionColumn(), new ProgressBarColumn(), new PercentageColumn(), new RemainingTimeColumn())
        .StartAsync(progress =>
        {
            long length = copy.Memory.Length;
            ProgressTask bar = progress.AddTask(Markup.Escape($"{Numbers.Bytes(length)} from {NameOf(reader)}"), maxValue: length);
            return new PassiveDownload(self, manifest, copy) { Arrived = (bytes, _, _) => bar.Value = bytes }.RunAsync(reader).AsTask();
        });
}
