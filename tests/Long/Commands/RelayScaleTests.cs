using System.Globalization;
using System.Runtime.InteropServices;
using Dpwa.Cli.Tests.Support;
using Dpwa.Configuration;
using Dpwa.Ranks;
using Dpwa.Tests.Support;
using Dpwa.Tests.Transport.Sockets;

namespace Dpwa.Long.Tests.Commands;

/// <summary>
/// Runs many workers behind NAT through a real relay that is limited to 64 threads and 512 MB. The workers share the process of the
/// test, but each has its own sockets and TLS connections. Set <c>DPWA_RELAY_WORKERS</c> to measure another number than 32.
/// </summary>
public sealed class RelayScaleTests : TokenTest
{
    private const int MaxThreads = 64;
    private const long MaxBytes = 512_000_000;
    private const int StepsPerWorker = 60;

    /// <summary>The steps are slow and the timeout is long, because all workers share a few cores.</summary>
    private static readonly TimeSpan StepTime = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan WorkerTimeout = TimeSpan.FromSeconds(10);

    [Fact]
    public async Task Workers_behind_NAT_finish_a_run_through_a_small_relay()
    {
        int count = int.Parse(Environment.GetEnvironmentVariable("DPWA_RELAY_WORKERS") ?? "32", CultureInfo.InvariantCulture);
        var token = JoinToken.Parse(NewToken(count));
        await using DpwaProcess relay = await StartLimitedRelayAsync(token);
        using var usage = new ProcessUsage(relay.Id);
        using var logs = new RecordingLogs();
        using var connecting = new Barrier(count);

        Model[] models = [.. Enumerable.Range(0, count).Select(_ => new Model(count))];
        Task<MergeResult[]> run = Task.WhenAll(models.Select((model, rank) =>
            DuplexPair.OnAThread(() => Task.FromResult(Train(token, rank, model, connecting, logs)))));
        await Task.WhenAny(models[0].HasSettled.Task, run, relay.ExitCodeAsync());
        double idleConnections = (double)ProcessUsage.SocketsOf(relay.Id) / count;
        await Task.WhenAny(run, relay.ExitCodeAsync());
        ITestOutputHelper output = TestContext.Current.TestOutputHelper!;
        output.WriteLine($"{count} workers: {idleConnections:0.0} connections each during the training; at most {usage}");
        output.WriteLine($"Warnings of the workers: {logs.Warnings.Length} {string.Join(", ", logs.Warnings.CountBy(line => line.Event))}");

        Assert.True(run.IsCompleted, "the relay has exited");
        Assert.All(await run, merge => Assert.Empty(merge.Missing));
        Assert.All(models, model => Assert.Equal(models[0].Weights, model.Weights));
        Assert.All(models, model => Assert.True(model.HasHeardAll, "a worker has not received the updates of all others while it trained"));
        await relay.Output.FirstAsync(line => line.Contains("the final model"));
        output.WriteLine(await relay.Output.FirstAsync(line => line.Contains($"(0 of {count} workers")));
        Assert.InRange(usage.Threads, 1, MaxThreads);
        Assert.InRange(usage.ResidentBytes, 1, MaxBytes);
    }

    private static MergeResult Train(JoinToken token, int rank, Model model, Barrier connecting, RecordingLogs logs)
    {
        const string keyVariable = "DPWA_TEST_RELAY_KEY";
        Environment.SetEnvironmentVariable(keyVariable, token.Key);
        string name = WorkerNames.NameOf(rank);
        var options = new DpwaOptions
        {
            Cluster = token.Cluster,
            ClusterKey = new(Environment: keyVariable),
            Method = "sparse",
            Transport = TransportChoice.Tcp,
            Timeout = WorkerTimeout,
            LoggerFactory = logs,

            // The worker announces an address at which it does not listen, so its peers can reach it only through the relay.
            Workers = [new(name, "127.0.0.2", 0) { Listen = "127.0.0.1" }],
            Discovery = new() { Gossip = token.Workers, Seeds = [token.Addresses[0].Address] },
        };
        CancellationToken ended = TestContext.Current.CancellationToken;
        using var worker = new DpwaConnection(name, options, model);
        foreach (int[] _ in worker.Batches(samples: StepsPerWorker * token.Workers, batchSize: 1, epochs: 1, cancellationToken: ended))
        {
            worker.UpdateSend(loss: 1);
            model.Step(rank);
            Thread.Sleep(StepTime);
            worker.UpdateWait(loss: 1);
            if (connecting.CurrentPhaseNumber == 0)
                WaitUntilAllAreConnected(worker, connecting);
        }

        return worker.FinalMerge(loss: 1, cancellationToken: ended);
    }

    /// <summary>Keeps the short run from ending before each worker hears all others.</summary>
    private static void WaitUntilAllAreConnected(DpwaConnection worker, Barrier connecting)
    {
        while (Inside.SourcesOf(worker) < connecting.ParticipantCount - 1)
        {
            TestContext.Current.CancellationToken.ThrowIfCancellationRequested();
            Thread.Sleep(StepTime);
        }

        connecting.SignalAndWait(TestContext.Current.CancellationToken);
    }

    /// <summary>
    /// Starts the relay as in a container on a machine with 64 cores. The kernel limits its threads. Only a cgroup could limit its
    /// memory, so the runtime gets the heap limit that it would derive from one, and the test checks the peak.
    /// </summary>
    private async Task<DpwaProcess> StartLimitedRelayAsync(JoinToken token)
    {
        Dictionary<string, string> environment = Home("relay");
        environment["DOTNET_PROCESSOR_COUNT"] = "64";
        environment["DOTNET_GCHeapHardLimit"] = $"{MaxBytes * 3 / 4:x}";

        // The limit counts all threads of a user, and does not apply to root.
        string[] asOwnUser = Environment.IsPrivilegedProcess
            ? ["setpriv", $"--ruid={1_000_000 + Environment.ProcessId}", "--bounding-set=-sys_admin,-sys_resource"]
            : ["unshare", "--user", "--map-current-user"];
        string[] limited = [.. asOwnUser, "prlimit", $"--nproc={MaxThreads}"];
        await using (var probe = DpwaProcess.StartCommand(Folder.Location, environment, [.. limited, "true"]))
        {
            if (await probe.ExitCodeAsync() != 0)
            {
                TestContext.Current.TestOutputHelper!.WriteLine("This system cannot limit the threads, so they are only measured.");
                limited = [];
            }
        }

        string[] command = [.. limited, "dotnet", DpwaProcess.PathOf("Dpwa.Cli.dll"), "relay", token.Encode(), "--keep", "runs"];
        var relay = DpwaProcess.StartCommand(Folder.Location, environment, command);
        await relay.Output.FirstAsync(line => line.Contains("listens"));
        return relay;
    }

    /// <summary>Each worker trains only its own weights, so it can learn the others only from its peers.</summary>
    private sealed class Model(int workers) : IParameterSet
    {
        private const int Length = 4096;

        private int _steps;

        public float[] Weights { get; } = new float[Length];

        public ParameterLayout Layout { get; } = ParameterLayout.Flat(Length);

        public bool HasHeardAll { get; private set; }

        /// <summary>Completes late in the training, when the connections of the start have been closed.</summary>
        public TaskCompletionSource HasSettled { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(Weights.AsSpan());

        public void Step(int rank)
        {
            if (++_steps == StepsPerWorker * 3 / 4)
                HasSettled.SetResult();
            for (int i = rank; i < Weights.Length; i += workers)
                Weights[i] += 0.01f;
            IEnumerable<int> owners = Enumerable.Range(0, Length).Where(i => Weights[i] > 0).Select(i => i % workers);
            HasHeardAll |= owners.Distinct().Count() == workers;
        }
    }
}
