using System.CommandLine;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Configuration;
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

/// <summary>The command <c>dpwa pull</c>, which saves the model of a run as a safetensors file.</summary>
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

    public PullCommand()
        : base(
            "pull",
            "Download the present or the final weights from the relay or a worker.",
            "dpwa pull token.txt model.safetensors",
            "dpwa pull --run lora-r16 model.safetensors")
    {
        Add(_token);
        Add(_file);
        Add(_run);
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        // A single argument is the file.
        string? first = arguments.GetValue(_token);
        string? second = arguments.GetValue(_file);
        string path = second ?? first ?? "";
        string name = $"{RelayHost.PullPrefix}{Guid.NewGuid():N}";
        if (Path.GetExtension(path) != ".safetensors")
            throw new LaunchException("The last argument must name a safetensors file, as in 'dpwa pull TOKEN model.safetensors'.");
        JoinToken token = TokenArgument.Read(second is null ? null : first, "'dpwa pull'");
        RequireWritable(path);

        var options = new DpwaOptions { Cluster = token.Cluster, Run = arguments.GetValue(_run) ?? "", Timeout = TimeSpan.FromSeconds(10) };
        await using var host = new SocketHost(options, token.Mint(name));
        var ownAddress = new WorkerAddress(name, Host: "", Port: 0);
        var self = new RpcEndpoint(ownAddress, options, new PeerList([]), new Random(), incarnation: 0, host, WorkerLog.Of(options));
        return await PullAsync(self, token, path);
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

    /// <summary>Downloads the model to a file, with retries, and returns the exit code.</summary>
    private static async Task<int> PullAsync(RpcEndpoint self, JoinToken token, string path)
    {
        PassiveCopy? copy = null;
        for (int attempt = 1; attempt <= MaxAttempts; attempt++)
        {
            (PullClient reader, Manifest manifest) = await FindSourceAsync(self, token);
            if (copy is null || copy.Manifest.Layout.Fingerprint != manifest.Layout.Fingerprint) copy = new PassiveCopy(self, manifest);

            Failure failure = await DownloadAsync(self, reader, manifest, copy);
            if (failure.Exists)
            {
                string why = failure.Kind == FailureKind.NotReady ? $"{NameOf(reader)} has replaced its model" : failure.Text;
                Screen.PrintErrors($"Attempt {attempt} of {MaxAttempts} has failed: {why}.");
                continue;
            }

            copy.Export(path);
            Console.Out.WriteLine($"Saved {copy.Description} from {NameOf(reader)} to {path}.");
            if (!manifest.Offer.IsFinal && !manifest.IsOrphaned && reader.Source == Relay.Name)
                Console.Out.WriteLine("The run goes on, and its workers may be ahead of the relay's copy.");
            if (manifest.Infinite is not "")
                Screen.PrintErrors($"The model's infinities, such as those in {manifest.Infinite}, are finite in the file. Restore them.");
            return ExitCode.Ok;
        }

        return ExitCode.Failed;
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

                string run = self.Options.Run is "" ? "the run" : Words.Run(self.Options.Run);
                why ??= $"{run} has no model yet. A relay with --keep gets one after the first steps. To see which runs it has, use "
                    + "'dpwa runs', and select a named one with --run.";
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
