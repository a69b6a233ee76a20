using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Runtime.Versioning;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.SharedMemory;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.SharedMemory;

/// <summary>
/// Tests exchanges of whole workers through shared memory. Where only shared memory is allowed, each exchange proves that it works.
/// The tests look at all shared memory of this process, so they run alone.
/// </summary>
[SupportedOSPlatform("linux")]
[Collection(NonParallelCollection.Name)]
public class SharingTests
{
    private const int Length = 10_000;

    private static readonly DpwaOptions Options = GossipMethods.Options("ad-psgd") with
    {
        Seed = 1,
        Timeout = TimeSpan.FromSeconds(20),
        Bootstrap = BootstrapSource.None,
    };

    public SharingTests() => Assert.SkipUnless(Memfd.IsSupported, "Shared memory is Linux's.");

    /// <summary>If one side took over its half and the other did not, they would meet somewhere else.</summary>
    [Theory]
    [InlineData(TransportChoice.SharedMemory, TransportChoice.SharedMemory)]
    [InlineData(TransportChoice.Auto, TransportChoice.Auto)]
    [InlineData(TransportChoice.Auto, TransportChoice.Tcp)]
    public async Task Two_workers_average_over_shared_memory(TransportChoice one, TransportChoice other)
    {
        await using var pair = new Two(one, other);
        await pair.TrainUntil(() => pair.Distance < 1e-3);
        Assert.All(pair.Models, model => Assert.All(model, value => Assert.Equal(4, value, 1e-3)));
    }

    [Fact]
    public async Task Inaccessible_shared_memory_falls_back_to_the_connection()
    {
        await using var pair = new Two(TransportChoice.Auto, TransportChoice.Auto);
        pair.MakeUnreadable();
        await pair.TrainUntil(() => pair.Distance < 1e-3);
        Assert.All(pair.Models, model => Assert.Equal(4, model[0], 1e-3));
    }

    [Fact]
    public async Task If_only_shared_memory_is_allowed_and_cannot_be_opened_the_worker_says_why()
    {
        await using var pair = new Two(TransportChoice.SharedMemory, TransportChoice.SharedMemory);
        pair.MakeUnreadable();
        await pair.TrainUntil(() => pair.Reasons.Any(reason => reason.Contains(
            "cannot use shared memory: the memory does not belong to a")));
        Assert.Equal(8, pair.Distance);
    }

    [Fact]
    public async Task A_peer_that_is_killed_holds_nobody_up_and_leaves_no_memory_behind()
    {
        using var folder = new TemporaryFolder();
        int port = FreePorts.FindRange(IPAddress.Loopback, 2);
        WorkerAddress[] workers = [new("w1", "127.0.0.1", port), new("w2", "127.0.0.1", port + 1)];
        string config = folder.Write(
            "dpwa.yaml",
            $"method: ad-psgd\ntransport: shared_memory\nworkers:\n- {{name: w1, host: 127.0.0.1, port: {port}}}\n"
                + $"- {{name: w2, host: 127.0.0.1, port: {port + 1}}}\n");
        await using var worker = new DpwaConnection("w1", Options with { Workers = workers, Transport = TransportChoice.SharedMemory });
        float[] model = new float[Length];
        HashSet<string> files = [];
        using Process peer = Start(config);
        try
        {
            await Eventually.Is(() => Step(worker, model).Outcome == UpdateOutcome.Averaged, "an exchange with the peer");
            files = MappedFiles($"{peer.Id}");
            Assert.Equal(2, files.Intersect(MappedFiles("self")).Count());
        }
        finally
        {
            peer.Kill();
        }

        await peer.WaitForExitAsync(TestContext.Current.CancellationToken);
        await Eventually.Is(() => files.Intersect(MappedFiles("self")).Count() == 1, "only the worker's own memory is left");
        for (int step = 0; step < 20; step++)
            Step(worker, model);
        Assert.InRange(worker.Clock, 20, double.MaxValue);
    }

    private static UpdateResult Step(DpwaConnection worker, float[] model)
    {
        worker.UpdateSend(model, 1);
        return worker.UpdateWait(model, 1);
    }

    private static Process Start(string config)
    {
        string program = Path.Combine(AppContext.BaseDirectory, "Dpwa.TestWorker.dll");
        var start = new ProcessStartInfo("dotnet", [program, "mix", Length.ToString(CultureInfo.InvariantCulture), "1", "quiet"]);
        (start.Environment["DPWA_NAME"], start.Environment["DPWA_CONFIG"]) = ("w2", config);
        return Process.Start(start)!;
    }

    /// <summary>Returns the numbers of the shared files that a process has mapped, its own and those of others.</summary>
    private static HashSet<string> MappedFiles(string process) =>
    [
        .. File.ReadLines($"/proc/{process}/maps")
            .Where(line => line.Contains("/memfd:dpwa ", StringComparison.Ordinal))
            .Select(line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries)[4]),
    ];

    /// <summary>Two workers with models of zeros and of eights.</summary>
    private sealed class Two : IAsyncDisposable
    {
        private readonly DpwaConnection[] _workers;

        public Two(params TransportChoice[] choices)
        {
            int port = FreePorts.FindRange(IPAddress.Loopback, 2);
            WorkerAddress[] nodes = [new("w1", "127.0.0.1", port), new("w2", "127.0.0.1", port + 1)];
            DpwaOptions options = Options with { Workers = nodes };
            _workers = [.. nodes.Select((node, i) => new DpwaConnection(node.Name, options with { Transport = choices[i] }))];
            Models[1].AsSpan().Fill(8);
        }

        public float[][] Models { get; } = [new float[Length], new float[Length]];

        public HashSet<string> Reasons { get; } = [];

        public float Distance => Math.Abs(Models[1][0] - Models[0][0]);

        /// <summary>As if the workers belonged to different users. Their memory exists from the first step on.</summary>
        public void MakeUnreadable()
        {
            // With a single worker, there is no exchange yet.
            Step(_workers[0], Models[0]);
            foreach (string file in Directory.EnumerateFiles("/proc/self/fd"))
            {
                if (new FileInfo(file).LinkTarget?.StartsWith("/memfd:dpwa ", StringComparison.Ordinal) is true)
                    File.SetUnixFileMode(file, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead);
            }
        }

        /// <summary>Takes steps without any progress, so that only exchanges change the models.</summary>
        public Task TrainUntil(Func<bool> isDone) => Eventually.Is(
            () =>
            {
                for (int i = 0; i < _workers.Length; i++)
                {
                    if (Step(_workers[i], Models[i]).Reason is { } reason)
                        Reasons.Add(reason);
                }

                return isDone();
            },
            "the workers have got there");

        public async ValueTask DisposeAsync()
        {
            foreach (DpwaConnection worker in _workers)
                await worker.DisposeAsync();
        }
    }
}
