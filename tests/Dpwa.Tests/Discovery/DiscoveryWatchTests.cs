using System.Collections.Concurrent;
using System.Net;
using Dpwa.Discovery;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.Time.Testing;

namespace Dpwa.Tests.Discovery;

/// <summary>Tests workers that find each other at run time.</summary>
public sealed class DiscoveryWatchTests : IDisposable
{
    private readonly TemporaryFolder _directory = new();
    private readonly ConcurrentQueue<string> _warnings = [];
    private readonly FakeTimeProvider _time = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task A_worker_learns_which_others_join_leave_or_move()
    {
        var peers = new ConcurrentDictionary<string, string>();
        var folder = new FolderDiscovery(_directory.Location);
        WorkerAddress first = new("a b/c", "10.0.0.1", 1), back = first with { Host = "fd00::2", Port = 2 };
        folder.Join(first);
        await using (Watch(new("self", "10.0.0.9", 9), peers))
        {
            await Later(() => peers.GetValueOrDefault(first.Name) == "10.0.0.1:1", "it is known");
            folder.Join(back);
            await Later(() => peers.GetValueOrDefault(first.Name) == "[fd00::2]:2", "it is known at its new address");
            Assert.Equal(2, folder.Read().Length);
            folder.Leave(back);
            await Later(() => peers.IsEmpty, "it is gone");
        }

        // The last worker removes the folder, without a long wait.
        await Eventually.Is(() => !Directory.Exists(_directory.Location), "the folder is removed");
        Assert.Empty(_warnings);
    }

    /// <summary>Neither would see the other one, so both would train alone.</summary>
    [Fact]
    public async Task Two_workers_with_one_name_are_reported()
    {
        await using DiscoveryWatch first = Watch(new("w1", "10.0.0.1", 1), new()), second = Watch(new("w1", "10.0.0.2", 1), new());
        await Later(
            () => _warnings.Any(warning => warning.StartsWith("another worker is also called w1, at 10.0.0.", StringComparison.Ordinal)),
            "there is a warning");
    }

    [Fact]
    public async Task A_name_is_rejected_until_its_worker_has_left()
    {
        DpwaOptions options = DpwaOptions.Parse($"discovery: {{folder: '{_directory.Location}'}}") with
        {
            Workers = [new("w1", "127.0.0.1", 0)],
            TimeProvider = _time,
        };

        // A worker that has failed after its reservation does not block the next attempt.
        FolderDiscovery.Reserve(_directory.Location, "w1");
        await using (new DpwaConnection("w1", options))
        {
            DpwaConfigurationException error = Assert.Throws<DpwaConfigurationException>(() => new DpwaConnection("w1", options));
            Assert.Contains("a worker named 'w1' is already running", error.Message, StringComparison.Ordinal);
        }

        await Eventually.Is(() => !Directory.Exists(_directory.Location), "the folder is removed");
        await new DpwaConnection("w1", options).DisposeAsync();
    }

    [Fact]
    public void A_worker_does_not_train_alone_if_it_cannot_write_to_the_folder()
    {
        string file = Path.Combine(_directory.Location, "file");
        File.WriteAllText(file, "");
        DpwaOptions options = GossipMethods.Options("ad-psgd") with
        {
            Workers = [new("w1", "127.0.0.1", 0)],
            Discovery = new() { Folder = file },
        };
        Assert.Contains(
            "cannot write to the discovery folder",
            Assert.Throws<DpwaConfigurationException>(() => new DpwaConnection("w1", options)).Message,
            StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(-6, "w1")]
    [InlineData(24 * 60, "other w1")]
    public void A_worker_expires_if_its_file_is_not_renewed_for_minutes(int minutes, string workers)
    {
        var folder = new FolderDiscovery(_directory.Location);
        folder.Join(new("other", "10.0.0.1", 1));
        File.SetLastWriteTimeUtc(new DirectoryInfo(_directory.Location).GetFiles().Single().FullName, DateTime.UtcNow.AddMinutes(minutes));
        folder.Join(new("w1", "10.0.0.2", 1));
        foreach (string another in (string[])["notes.txt", "w1@a@b"])
            File.WriteAllText(Path.Combine(_directory.Location, another), "");
        Assert.Equal(workers.Split(' '), folder.Read().Select(worker => worker.Name).Order());
    }

    [Fact]
    public async Task An_unreadable_discovery_source_is_reported_once_and_keeps_the_peers()
    {
        var peers = new ConcurrentDictionary<string, string>();
        int failures = 0;
        await using DiscoveryWatch watch = Watch(new("w1", "h", 1), peers, new FixedList(_directory.Location, () =>
        {
            if (!peers.IsEmpty)
                throw new IOException($"failure {++failures}");
        }));
        await Later(() => failures > 3, "it has been read several times");
        Assert.Equal(["failure 1"], _warnings);
        Assert.Single(peers);
    }

    /// <summary>A worker may be waiting for its first look at the list when another thread ends it.</summary>
    [Fact]
    public async Task Disposing_the_watch_ends_the_wait_for_the_first_read()
    {
        DiscoveryWatch watch = Watch(new("w1", "h", 1), new(), new FixedList(_directory.Location, () => throw new IOException("no list")));
        Assert.False(watch.FirstRead.IsCompleted);
        await watch.DisposeAsync();
        await watch.FirstRead.WaitAsync(TestContext.Current.CancellationToken);
    }

    [Fact]
    public async Task Workers_discovered_through_a_folder_train_one_model()
    {
        DpwaOptions options = DpwaOptions.Parse($"discovery: {{folder: '{_directory.Location}'}}") with { TimeProvider = _time };
        await using DpwaConnection one = Join("one"), two = Join("two"), three = Join("three");
        DpwaConnection[] all = [one, two, three];
        float[][] models = [[0], [3], [6]];
        await Later(() => all.All(connection => connection.Peers.Count == 2), "all know each other");
        for (int step = 0; !models.All(model => Math.Abs(model[0] - 3) < 0.1); step++)
        {
            DpwaConnection worker = all[step % all.Length];
            worker.UpdateSend(models[step % all.Length], 1);
            Eventually.Idle([worker, .. all]);
            worker.UpdateWait(models[step % all.Length], 1);
            _time.Advance(TimeSpan.FromMilliseconds(100));
            TestContext.Current.CancellationToken.ThrowIfCancellationRequested();
        }

        DpwaConnection Join(string name) => new(name, options with { Workers = [new(name, "127.0.0.1", 0)] });
    }

    /// <summary>
    /// Without this warning, two machines that do not share the folder would silently train two models.
    /// </summary>
    [Theory]
    [InlineData(3, "only 2 of 3 workers were found within 30 s. Check that all workers have started and can access it")]
    [InlineData(0, null)]
    [InlineData(2, null)]
    public async Task Missing_workers_are_reported_once(int workers, string? warning)
    {
        int looks = 0;
        await using DiscoveryWatch watch = new(
            new FixedList(_directory.Location, () => looks++), new("w1", "h", 1), workers, _ => { }, _ => { }, _warnings.Enqueue, _time);
        await Later(() => looks > 60, "it has looked for two minutes");
        Assert.Equal(warning is null ? [] : [warning], _warnings);
    }

    [Fact]
    public async Task A_restarted_worker_waits_for_the_first_worker_list()
    {
        // A folder in the place of the worker's own file makes its discovery fail.
        int port = FreePorts.FindRange(IPAddress.Loopback, 1);
        DirectoryInfo obstacle = Directory.CreateDirectory(_directory[$"back@127.0.0.1@{port}"]);
        DpwaOptions options = new() { Discovery = new() { Folder = _directory.Location }, TimeProvider = _time };
        await using DpwaConnection other = new("other", options with { Workers = [new("other", "127.0.0.1", 0)] });
        float[] trained = [7];
        other.UpdateSend(trained, 1);
        other.UpdateWait(trained, 1);
        var own = new VirtualModel(ParameterLayout.Flat(1));
        await using DpwaConnection back = new("back", options with { Workers = [new("back", "127.0.0.1", port)] }, own);
        var wait = TimeSpan.FromDays(1);
        Assert.Null(back.Worker.Join(wait, limit: TimeSpan.Zero));

        obstacle.Delete();
        await Later(() => back.Peers.Count == 1 && other.Peers.Count == 1, "both have read the list");

        Assert.Equal(("other", 7), (back.Bootstrap(wait).Peer, own.Values()[0]));
    }

    private sealed class FixedList(string path, Action looked) : FolderDiscovery(path)
    {
        public override WorkerAddress[] Read()
        {
            looked();
            return [new("w1", "h", 1), new("w2", "h", 2)];
        }
    }

    /// <summary>Waits for a condition, and skips the pauses between two looks at the list meanwhile.</summary>
    private Task Later(Func<bool> condition, string what) => Eventually.Is(
        () =>
        {
            if (condition())
                return true;
            _time.Advance(TimeSpan.FromSeconds(2));
            return false;
        },
        what);

    private DiscoveryWatch Watch(WorkerAddress self, ConcurrentDictionary<string, string> peers, FolderDiscovery? list = null) =>
        new(
            list ?? new FolderDiscovery(_directory.Location),
            self,
            0,
            worker => peers[worker.Name] = worker.Address,
            name => peers.TryRemove(name, out _),
            _warnings.Enqueue,
            _time);
}
