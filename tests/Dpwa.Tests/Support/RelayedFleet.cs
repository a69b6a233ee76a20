using Dpwa.Membership;
using Dpwa.Ranks;
using Dpwa.Relays;
using Dpwa.Relays.Store;
using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Simulation;

namespace Dpwa.Tests.Support;

/// <summary>Workers behind NAT and their relays, in virtual time. Each step of a worker adds about 1 to each of its own weights.</summary>
internal sealed class RelayedFleet : IDisposable
{
    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);

    private readonly TemporaryFolder _folder = new();
    private readonly DpwaOptions _options;
    private readonly bool _keeps;

    public RelayedFleet(
        int workers, string method = "sparse", bool keeps = true, bool isBehindNat = true, string run = "", int relays = 1,
        double? ping = null)
    {
        _options = new DpwaOptions { Method = method, Run = run }.Workers(workers + relays);
        _keeps = keeps;
        RelayIndex = workers;
        Relays = new Relay[relays];
        HasToken = relays > 0;
        File = new(Path.Combine(_folder.Location, "run.safetensors"));
        var network = new VirtualNetworkSettings { Partitions = Partitions, BytesPerSecond = 1e7 };
        Cluster = new(_options, seed: 1, ping is null ? network : network with { Latency = ping.Value / 2 })
        {
            IsDropped = (_, to) => isBehindNat && to < RelayIndex,
        };
        for (int number = 0; number < relays; number++)
            StartRelay(number);
    }

    public VirtualCluster Cluster { get; }

    public Relay[] Relays { get; }

    public Relay Relay => Relays[0];

    /// <summary>The machine of the first relay. Those of the workers come before it, and those of other relays after it.</summary>
    public int RelayIndex { get; }

    public WorkerAddress RelayAddress => _options.Workers[RelayIndex] with { Name = Relay.Name };

    public KeptFile File { get; }

    public List<NetworkPartition> Partitions { get; } = [];

    public List<PollingWorker> Workers { get; } = [];

    public RecordingLogs Logs { get; } = new();

    /// <summary>false if the workers list each other, and do not know the relay.</summary>
    public bool HasToken { get; init; }

    public int Length { get; set; } = 4000;

    public int Steps { get; set; } = 600;

    public PolicyOptions Policies { get; set; } = new() { OutlierFilter = false };

    public ModelOffer Saved => Relay.RelayStore!.Saved;

    public void StartRelay() => StartRelay(0);

    public void StartRelay(int number)
    {
        var options = new DpwaOptions { Run = _options.Run, Discovery = new() { Gossip = RelayIndex }, LoggerFactory = Logs };
        Relays[number] = Cluster.StartRelay(RelayIndex + number, options);
        if (_keeps && number == 0)
            RelayStore.Start(Relay, File, Interval);
    }

    public PollingWorker Start(int rank) => Start(rank, options => options);

    public PollingWorker Start(int rank, Func<DpwaOptions, DpwaOptions> change)
    {
        DpwaOptions options = _options with
        {
            Workers = [_options.Workers[rank]],
            Discovery = new() { Gossip = RelayIndex, Seeds = [.. _options.Workers.Skip(RelayIndex).Select(relay => relay.Address)] },
            LoggerFactory = Logs,
            Policies = Policies,
        };
        if (!HasToken)
            options = options with { Workers = [.. _options.Workers.Take(RelayIndex)], Discovery = null };
        Workers.Add(new PollingWorker(Cluster, rank, Length, Steps, change(options))
        {
            Train = weights =>
            {
                for (int i = rank; i < weights.Length; i += RelayIndex)
                    weights[i] += 1 + i % 97 / 1000f;
            },
        });
        return Workers[^1];
    }

    public PollingWorker[] StartAll() => StartAll(options => options);

    public PollingWorker[] StartAll(Func<DpwaOptions, DpwaOptions> change) =>
        [.. Enumerable.Range(0, RelayIndex).Select(rank => Start(rank, change))];

    /// <summary>Switches all workers off, and waits until their ranks would be free.</summary>
    public void LoseAll()
    {
        Workers.ForEach(worker => Cluster.Kill(worker.Rank, silently: true));
        Cluster.Run(Admission.LeaseTime);
    }

    public void RunUntil(Func<bool> holds)
    {
        for (TimeSpan end = Cluster.Now + TimeSpan.FromMinutes(10); !holds(); Cluster.Run(PollingWorker.StepTime))
            Assert.True(Cluster.Now < end, $"it hangs:\n{string.Join('\n', Logs.Lines)}");
    }

    public KeptModel ReadFile() => KeptModel.Read(File.Newest, Relay);

    public void Dispose()
    {
        Workers.ForEach(worker => Cluster.Kill(worker.Rank));
        Workers.ForEach(worker => worker.Dpwa.Dispose());
        Logs.Dispose();
        _folder.Dispose();
    }
}
