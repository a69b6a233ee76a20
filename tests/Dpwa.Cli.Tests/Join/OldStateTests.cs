using System.Text.Json.Nodes;
using Dpwa.Cli.Dashboard;
using Dpwa.Cli.Tests.Support;
using Dpwa.Ranks;
using Dpwa.Tests.Shared;

namespace Dpwa.Cli.Tests.Join;

/// <summary>Tests that what the commands of a release have stored can still be used; see <c>tests/compatibility/record.sh</c>.</summary>
public sealed class OldStateTests : TokenTest
{
    private static readonly string Collection = Path.Combine(Repository.Root, "tests", "compatibility");

    public static TheoryData<string> Releases =>
        [.. Directory.GetFiles(Collection, "token.txt", SearchOption.AllDirectories).Select(file => new FileInfo(file).Directory!.Name)];

    [Theory]
    [MemberData(nameof(Releases))]
    public void A_token_keeps_its_meaning(string release)
    {
        string text = File.ReadAllText(PathOf(release, "token.txt")).Trim();

        var token = JoinToken.Parse(text);

        Assert.Equal((2, "127.0.0.1:23700", text), (token.Workers, Assert.Single(token.Addresses).Address, token.Encode()));
        Assert.True(File.Exists(PathOf(release, $"relay/{token.Cluster}.safetensors")));
    }

    [Theory]
    [MemberData(nameof(Releases))]
    public async Task A_relay_lists_the_runs_in_its_folder_and_gives_out_the_final_model(string release)
    {
        await using DpwaProcess relay = await StartRelayAsync(release);

        JsonArray runs = JsonNode.Parse((await DpwaAsync("runs", TokenAtPort(release), "--json")).OutputText)!.AsArray();
        Command pull = await DpwaAsync("pull", TokenAtPort(release), "model.safetensors");

        Assert.Equal(
            [("", "complete", 1.0), ("half", "paused", 0.5)],
            runs.Select(run => ((string)run!["name"]!, (string)run["state"]!, Math.Round((double)run["progress"]!, 2))));
        Assert.Contains("Saved the final model", pull.OutputText);
        string kept = Directory.GetFiles(PathOf(release, "relay"), "*.safetensors").Single(file => !file.Contains(".previous."));
        Assert.Equal(WeightsIn(kept), WeightsIn(Folder["model.safetensors"]));
    }

    [Theory]
    [MemberData(nameof(Releases))]
    public async Task A_machine_rejoins_with_its_rank_and_trains_only_the_rest_of_the_kept_run(string release)
    {
        await using DpwaProcess relay = await StartRelayAsync(release);
        Copy(PathOf(release, "machine"), Path.Combine(Home("machine")["XDG_DATA_HOME"], "dpwa", "machines", Environment.MachineName));
        Folder.Write("limit", "2");

        await using DpwaProcess machine = StartOn(
            "machine", "run", "--join", TokenAtPort(release), "--run", "half", "--address", "127.0.0.1",
            "--", "dotnet", DpwaProcess.Worker, "read", "800", "2", "1");

        Assert.Equal(0, await machine.ExitCodeAsync());
        Assert.Contains("This machine rejoins as w2.", machine.OutputText);
        Assert.Contains("all samples read", machine.OutputText);
        int steps = File.ReadLines(Folder["dpwa-logs/w2.log"]).Count(line => line.StartsWith("read ", StringComparison.Ordinal));
        Assert.InRange(steps, 195, 205);
    }

    [Theory]
    [MemberData(nameof(Releases))]
    public void A_dashboard_shows_its_history_and_adds_a_run(string release)
    {
        File.Copy(PathOf(release, "runs.db"), Folder["runs.db"]);
        using (var store = HistoryStore.Open(Folder["runs.db"]))
        {
            Assert.Equal(["w1", "w2"], store.Last()!.Value.Incarnations.Keys.Order());
            store.Begin("another", ["w1"], DateTimeOffset.UnixEpoch);
        }

        var reader = new HistoryReader(Folder["runs.db"]);
        Assert.Equal(["another", "127.0.0.1:23700"], reader.Runs().Select(run => run.Title));
        RecordedRun old = reader.History(reader.Runs()[1].Id, HistoryStore.MaxPoints)!;
        Assert.Equal(["w1", "w2"], old.Workers.Select(worker => worker.Name));
        Assert.All(old.Workers, worker => Assert.True(worker.Loss[^1] < worker.Loss[0] && worker.Clock[^1] > worker.Clock[0]));
        Assert.Equal(2, old.Edges.Count(edge => edge.Averaged > 0));
        Assert.Contains(old.Events, one => one.Text == "w1 and w2 use sparse gossip");
    }

    private static string PathOf(string release, string file) => Path.Combine(Collection, release, file);

    private static float[] WeightsIn(string path)
    {
        float[] weights = new float[256];
        DpwaCheckpoint.LoadWeights(path, weights);
        return weights;
    }

    private static void Copy(string from, string to)
    {
        foreach (string file in Directory.GetFiles(from, "*", SearchOption.AllDirectories))
        {
            string copy = Path.Combine(to, Path.GetRelativePath(from, file));
            Directory.CreateDirectory(Path.GetDirectoryName(copy)!);
            File.Copy(file, copy);
        }
    }

    /// <summary>Another program may be using the port of the old token, so the clients get its key with a free one.</summary>
    private string TokenAtPort(string release)
    {
        var old = JoinToken.Parse(File.ReadAllText(PathOf(release, "token.txt")).Trim());
        return JoinToken.Of(old.Key, old.Workers, new WorkerAddress("", "127.0.0.1", Port))!.Encode();
    }

    private async Task<DpwaProcess> StartRelayAsync(string release)
    {
        Copy(PathOf(release, "relay"), Folder["kept"]);
        Folder.Write("token.txt", File.ReadAllText(PathOf(release, "token.txt")));
        DpwaProcess relay = StartOn("relay", "relay", "token.txt", "--keep", "kept", "--port", $"{Port}");
        await relay.Output.FirstAsync(line => line.Contains("listens"));
        return relay;
    }
}
