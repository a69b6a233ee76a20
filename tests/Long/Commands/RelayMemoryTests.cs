using Dpwa.Cli.Tests.Support;
using Dpwa.Ranks;
using Dpwa.Relays.Service;
using Dpwa.Relays.Store;
using Dpwa.StateTransfer;
using Dpwa.Tests.Support;

namespace Dpwa.Long.Tests.Commands;

/// <summary>Tests that downloads from a real relay do not multiply its memory.</summary>
public sealed class RelayMemoryTests : TokenTest
{
    private const int ModelBytes = 160_000_000;

    private static readonly string[] Runs = ["a", "b", "c", "d"];

    [Fact]
    public async Task A_relay_holds_one_copy_for_simultaneous_pulls_and_for_pulls_of_one_run_after_another()
    {
        string token = NewToken();
        KeepModels(new RelayFolder(Folder["runs"], JoinToken.Parse(token).Cluster));
        await using DpwaProcess relay = StartOn("relay", "relay", token, "--keep", "runs");
        await relay.Output.FirstAsync(line => line.Contains("listens"));
        using var usage = new ProcessUsage(relay.Id);

        await PullAsync(token, Runs[0], "first");
        long withOneCopy = usage.ResidentBytes;
        await Task.WhenAll(Runs.Select(file => PullAsync(token, Runs[0], file)));
        long afterSimultaneous = usage.ResidentBytes;
        foreach (string run in Runs[1..])
            await PullAsync(token, run, run);

        long[] peaks = [withOneCopy, afterSimultaneous, usage.ResidentBytes];
        TestContext.Current.TestOutputHelper!.WriteLine($"Peaks in MB: {string.Join(", ", peaks.Select(bytes => bytes / 1_000_000))}");
        Assert.InRange(withOneCopy, ModelBytes, 2 * ModelBytes);
        Assert.InRange(usage.ResidentBytes - withOneCopy, 0, ModelBytes / 2);
    }

    /// <summary>Writes a large model for each run, with the progress of a small one that is simulated.</summary>
    private static void KeepModels(RelayFolder folder)
    {
        using var fleet = new RelayedFleet(workers: 2);
        fleet.StartAll();
        fleet.RunUntil(() => fleet.Saved != default);
        PassiveCopy small = null!;
        KeptFile.Load(fleet.File.Newest, manifest => small = new(fleet.Relay.Endpoint, manifest));

        var layout = ParameterLayout.Flat(ModelBytes / sizeof(float));
        RunDescription description = small.Manifest.Run with { Header = small.Manifest.Header with { Fingerprint = layout.Fingerprint } };
        var large = new PassiveCopy(fleet.Relay.Endpoint, small.Manifest with { Layout = layout, Run = description });
        large.Publish(large.Manifest, small.Ledgers.Info, small.Ledger, weightsTime: null);
        foreach (string run in Runs)
            folder.ModelOf(run).Save(large);
    }

    private async Task PullAsync(string token, string run, string file)
    {
        await using DpwaProcess pull = StartOn("pc", "pull", token, "--run", run, $"{file}.safetensors");
        Assert.Equal(0, await pull.ExitCodeAsync());
        File.Delete(Folder[$"{file}.safetensors"]);
    }
}
