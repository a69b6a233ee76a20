using Dpwa.Checkpoints;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Relays;
using Dpwa.Relays.Store;
using Dpwa.Simulation.Machines;
using Dpwa.StateTransfer;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Google.Protobuf;

namespace Dpwa.Tests.Checkpoints;

/// <summary>Tests that the files of earlier and later versions can be used. All are from the middle of the same small run.</summary>
public sealed class CompatibilityTests : IDisposable
{
    private const string Checkpoint = "checkpoint.safetensors";
    private const string Kept = "kept.safetensors";

    // The committed files depend on these numbers.
    private const int Workers = 2;
    private const int Length = 8;
    private const int Steps = 200;

    private readonly TemporaryFolder _folder = new();

    public static TheoryData<string> Releases => OldFiles.Releases;

    public void Dispose() => _folder.Dispose();

    [Theory]
    [MemberData(nameof(Releases))]
    public void The_checkpoint_of_a_release_is_resumed(string release) => ResumesCheckpoint(OldFiles.PathOf(release, Checkpoint));

    [Theory]
    [MemberData(nameof(Releases))]
    public void The_kept_run_of_a_release_is_resumed(string release) => ResumesKeptRun(OldFiles.PathOf(release, Kept));

    [Fact]
    public void The_files_of_this_version_are_resumed()
    {
        using (RelayedFleet fleet = NewFleet(keeps: true))
        {
            PollingWorker[] workers = fleet.StartAll();
            fleet.RunUntil(() => workers[0].Dpwa.Progress > 0.5);
            Array.ForEach(workers, worker => worker.IsPaused = true);
            fleet.Cluster.Run(2 * RelayedFleet.Interval);
            DpwaCheckpoint.Save(_folder[Checkpoint], workers[0].Dpwa);
            File.Copy(fleet.File.Newest, _folder[Kept]);
        }

        ResumesCheckpoint(_folder[Checkpoint]);
        ResumesKeptRun(_folder[Kept]);
        OldFiles.AddIfAsked(_folder[Checkpoint]);
        OldFiles.AddIfAsked(_folder[Kept]);
    }

    [Fact]
    public void Files_with_unknown_fields_in_every_part_are_resumed()
    {
        ResumesCheckpoint(Rewritten(Checkpoint, "dpwa.run", text => WithUnknownFields(Schema.RunCheckpoint.Parser, text)));
        ResumesKeptRun(Rewritten(Kept, "dpwa.relay", text => WithUnknownFields(Schema.KeptRun.Parser, text)));

        static string WithUnknownFields(MessageParser parser, string text) =>
            Convert.ToBase64String(Proto.WithUnknownFields(parser, Convert.FromBase64String(text)));
    }

    [Fact]
    public async Task A_checkpoint_from_before_the_schema_gives_its_weights_and_says_that_it_cannot_be_resumed()
    {
        string path = OldFiles.PathOf(OldFiles.BeforeSchema, Checkpoint);
        await using var worker = new DpwaConnection("w1", new DpwaOptions { Workers = [new("w1", "127.0.0.1", 0)] });

        string error = Assert.Throws<DpwaCheckpointException>(() => DpwaCheckpoint.Load(path, worker, new float[Length])).Message;

        Assert.Contains(nameof(DpwaCheckpoint.LoadWeights), error);
        Assert.All(WeightsIn(path), weight => Assert.True(weight > 10));
    }

    [Theory]
    [InlineData(null)]
    [InlineData("AAAA")]
    [InlineData("")]
    [InlineData("not Base64")]
    public void The_weights_of_an_unreadable_run_are_pulled_and_no_worker_trains_over_them(string? description)
    {
        string path = description is null ? OldFiles.PathOf(OldFiles.BeforeSchema, Kept) : Rewritten(Kept, "dpwa.relay", _ => description);
        using RelayedFleet fleet = FleetThatKeeps(path);
        Assert.False(fleet.Relay.RelayStore!.CanContinue);
        Assert.True(fleet.File.TryDescribe() is { Manifest.IsWeightsOnly: true, Progress: null });

        Assert.Equal(WeightsIn(path), Pull(fleet, machine: 1));
        PollingWorker worker = fleet.Start(0);
        fleet.RunUntil(() => worker.HasEnded || worker.StepsTaken > 0);

        Assert.Equal(0, worker.StepsTaken);
        Assert.Contains("dpwa pull", worker.Error);
        Assert.True(fleet.Relay.RelayStore.SaveAndStop());
        Assert.Equal(File.ReadAllBytes(path), File.ReadAllBytes(fleet.File.Newest));
    }

    private static RelayedFleet NewFleet(bool keeps) => new(Workers, keeps: keeps) { Length = Length, Steps = Steps };

    private static RelayedFleet FleetThatKeeps(string path)
    {
        RelayedFleet fleet = NewFleet(keeps: true);
        fleet.Cluster.Kill(fleet.RelayIndex);
        File.Copy(path, fleet.File.Newest);
        fleet.StartRelay();
        return fleet;
    }

    private static void ResumesCheckpoint(string path)
    {
        using RelayedFleet fleet = NewFleet(keeps: false);
        foreach (PollingWorker worker in fleet.StartAll())
            DpwaCheckpoint.Load(path, worker.Dpwa);
        CompletesSecondHalf(fleet, WeightsIn(path));
    }

    private static void ResumesKeptRun(string path)
    {
        using RelayedFleet fleet = FleetThatKeeps(path);
        Assert.InRange(fleet.File.TryDescribe()!.Progress!.Value, 0.45, 0.55);
        fleet.StartAll();
        CompletesSecondHalf(fleet, WeightsIn(path));
    }

    private static void CompletesSecondHalf(RelayedFleet fleet, float[] weights)
    {
        fleet.RunUntil(() => fleet.Workers.All(worker => worker.HasEnded));

        Assert.Contains(fleet.Workers, worker => weights.SequenceEqual(worker.FirstWeights ?? []));
        Assert.InRange(fleet.Workers.Sum(worker => worker.StepsTaken), 0.45 * Workers * Steps, 0.6 * Workers * Steps);
        Assert.All(fleet.Workers, worker => Assert.Equal(RunOutcome.Completed, worker.Result?.Summary.Outcome));
    }

    private static float[] WeightsIn(string path)
    {
        float[] weights = new float[Length];
        DpwaCheckpoint.LoadWeights(path, weights);
        return weights;
    }

    /// <summary>Downloads the relay's model as <c>dpwa pull</c> does.</summary>
    private static float[] Pull(RelayedFleet fleet, int machine)
    {
        VirtualHost host = fleet.Cluster.StartHost(machine);
        var options = new DpwaOptions { LoggerFactory = fleet.Logs };
        var self = new RpcEndpoint(new("pull", "", 0), options, new PeerList([]), new Random(1), 0, host, WorkerLog.Of(options));
        using var reader = new PullClient(self, Relay.Name, options.Timeout, () => host.ConnectAsync(fleet.RelayAddress));
        float[]? weights = null;
        fleet.Cluster.Events.Watch(ReadAsync());
        fleet.RunUntil(() => weights is not null);
        return weights!;

        async ValueTask ReadAsync()
        {
            Manifest manifest = (await reader.DescribeAsync()).Value!;
            var copy = new PassiveCopy(self, manifest);
            Assert.False((await new PassiveDownload(self, manifest, copy).RunAsync(reader)).Exists);
            weights = KeptModel.WeightsOf(copy.Memory);
        }
    }

    /// <summary>Copies a file of the first release, with other metadata and a valid checksum.</summary>
    private string Rewritten(string name, string key, Func<string, string> change)
    {
        string source = OldFiles.PathOf(Releases.First().Data, name);
        using var file = new CheckpointFile(source);
        byte[] bytes = [.. WeightsIn(source).SelectMany(BitConverter.GetBytes)];
        var weights = new LiveTensor(file.Tensors.Single(), Save: write => write(bytes), Load: _ => { });
        CheckpointFile.Write(_folder[name], [weights], new Dictionary<string, string>(file.Texts) { [key] = change(file.Texts[key]) });
        return _folder[name];
    }
}
