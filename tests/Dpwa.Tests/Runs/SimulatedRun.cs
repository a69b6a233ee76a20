using System.Globalization;
using System.Runtime.InteropServices;
using Dpwa.Membership;
using Dpwa.Methods.OneWay;
using Dpwa.Progress;
using Dpwa.Ranks;
using Dpwa.Relays;
using Dpwa.Relays.Store;
using Dpwa.Replication;
using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runs;

/// <summary>A model that a worker has saved.</summary>
internal sealed record Save(SimulatedWorker Worker, float[] Weights, RunSummary Summary, uint Run, TimeSpan At);

/// <summary>One whole run of real workers in virtual time, with the faults that a seed draws. <see cref="RunChecker"/> checks it.</summary>
internal sealed class SimulatedRun : IDisposable
{
    public static readonly TimeSpan StepTime = TimeSpan.FromMilliseconds(100);

    private const int UsualBatch = 2, SlowBytesPerSecond = 64_000, SlowSaverBytesPerSecond = 8_000;

    /// <summary>A longer transfer gets a slower link instead of a larger model, which would take long to simulate.</summary>
    private const int MaxDrawnBytes = 800_000;

    /// <summary>The time in which workers notice that they are connected again.</summary>
    private static readonly TimeSpan Recovery = TimeSpan.FromSeconds(8);

    private readonly Random _random;
    private readonly TemporaryFolder _folder = new();
    private readonly List<NetworkPartition> _partitions = [];
    private readonly Dictionary<int, (float[], CheckpointState)> _checkpoints = [];
    private readonly (int Batch, double Slowdown, int OwnSamples)[] _machines;
    private readonly List<(RunStage, bool HoldsModel)> _fatalStages;
    private readonly Dictionary<SimulatedWorker, int> _copies = [];
    private readonly DpwaOptions _options;
    private readonly NetworkShape _shape;
    private readonly int _hub;
    private int _worldSize, _pending;
    private TimeSpan? _disturbedAt;
    private Relay? _relay;

    /// <summary>Draws a run, and also its ping in seconds, unless that is given.</summary>
    public SimulatedRun(RunScenario scenario, int seed, double? ping = null)
    {
        Ping = ping ?? Pings.Draw(seed);
        _random = new(seed);
        if (scenario.DrawsTransferSteps)
        {
            int steps = (int)Math.Round(Math.Pow(1000, new Random(~seed * 7919).NextDouble()));
            scenario = scenario with { TransferSteps = steps, Steps = Math.Max(200, 2 * steps), WorldSize = _random.Next(1, 5) };
        }

        Scenario = scenario;
        _worldSize = scenario.WorldSize ?? _random.Next(2, 7);
        Total = scenario.Steps * _worldSize * UsualBatch;
        _machines = [.. Enumerable.Range(0, _worldSize + 2).Select(_ => NewMachine())];
        if (scenario.HasStraggler)
            _machines[_random.Next(_worldSize)].Slowdown = 100;
        (_shape, _hub) = (Choose(scenario.Shapes), _random.Next(_worldSize));
        _fatalStages = !Scenario.KillsAtStages ? []
            : [.. _random.GetItems([(RunStage.Finished, false), (RunStage.Saver, false), (RunStage.Saver, true)], 2)];

        // A plan in steps is twice as long if the worker with the largest batches founds it.
        double seconds = scenario.TransferSteps * StepTime.TotalSeconds;
        double rate = scenario.DrawsTransferSteps ? Math.Min(SlowBytesPerSecond, MaxDrawnBytes / seconds) : SlowBytesPerSecond;
        int padded = (int)(seconds * rate / sizeof(float));
        int length = Math.Max(padded, SimulatedWorker.FirstSample + (scenario.CountsSteps ? 2 : 1) * Total);
        Layout = new(TensorsOf(length)) { PieceSize = padded == 0 ? 64 * Math.Max(1, length / 256) : 1 << 16 };
        _options = GossipMethods.Options(scenario.Methods[seed % scenario.Methods.Length]) with
        {
            // The distances between the marks of the samples are nothing like those of a training.
            Policies = new() { OutlierFilter = false, RepeatLostSamples = scenario.RepeatsLostSamples },
            FinalModel = seed % 4 == 3 ? FinalModelScope.All : FinalModelScope.Saver,
            ExchangeEvery = scenario.ExchangeEvery,
            OutageTimeout = 600 * StepTime,
        };
        var network = new VirtualNetworkSettings
        {
            Latency = Ping / 2,
            Partitions = _partitions,
            BytesPerSecond = scenario.TransferSteps > 0 || scenario.HasSlowSaver ? rate : default(Distribution?),
        };
        Cluster = new(_options.Workers(_machines.Length + 1), seed, network)
        {
            IsDropped = (from, to) => !CanConnect(from, to),
            Faults = scenario.BreaksConnections ? BrokenConnection : null,
            Store = _random.Next(2) == 0 ? new(_folder.Location) : null,
        };
        for (int rank = 0; rank < _worldSize; rank++)
        {
            if (scenario.HasSlowSaver || (scenario.HasOneSlowLink && rank != _hub))
                Cluster.Network.SetRate(rank, 1000 * SlowBytesPerSecond);
        }

        if (scenario.HasSlowSaver)
            Cluster.Network.SetRate(0, Choose([0.5, 0.75, 1]) * SlowSaverBytesPerSecond);
        if (scenario.DrawsTransferSteps)
            Cluster.Network.SetRate(RelayIndex, 10 * rate);
        if (HasRelay)
            StartRelay();
    }

    public RunScenario Scenario { get; }

    /// <summary>The seconds of a round trip between two machines.</summary>
    public double Ping { get; }

    public VirtualCluster Cluster { get; }

    public ParameterLayout Layout { get; }

    /// <summary>The number of samples of all workers.</summary>
    public int Total { get; }

    public string Method => _options.Method;

    /// <summary>All processes that have been started.</summary>
    public List<SimulatedWorker> Workers { get; } = [];

    public List<Save> Saves { get; } = [];

    /// <summary>Each model that the relay has saved.</summary>
    public List<KeptModel> Kept { get; } = [];

    /// <summary>The most samples that a worker's published weights have lacked, although its ledger counted them.</summary>
    public long MostLackedByWorker { get; private set; }

    /// <summary>The faults that have struck, for the message of a failure.</summary>
    public List<string> History { get; } = [];

    public List<SampleRead> Reads { get; } = [];

    public List<Disruption> Disruptions { get; } = [];

    /// <summary>The model that is at the path that the programs have given.</summary>
    public Save SaveInFile => Saves[int.Parse(File.ReadAllText(_folder["model.dat"]), CultureInfo.InvariantCulture)];

    /// <summary>The time at which the first worker has finished.</summary>
    public TimeSpan? EndBegan { get; private set; }

    /// <summary>Whether a worker was out of reach at the end, or has come back after it.</summary>
    public bool WasCutOff => _disturbedAt > EndBegan - Recovery;

    /// <summary>Whether a machine that has connected others has ended before them.</summary>
    public bool HasLostRoute => HasRelay
        ? Cluster.Host(RelayIndex)!.IsDown
        : Workers.Any(worker => (worker.WasKilled || worker.Result?.Saving is not null) && Scenario.HasFaults);

    public bool WasStopped { get; private set; }

    public IEnumerable<SimulatedWorker> Running => Workers.Where(worker => worker.IsRunning);

    /// <summary>The machine of the relay, after those of the workers.</summary>
    private int RelayIndex => _machines.Length;

    private bool HasRelay => _shape is NetworkShape.Relay or NetworkShape.MeshWithRelay;

    private string KeptPath => Path.Combine(_folder.Location, "kept.safetensors");

    /// <summary>Runs until all processes have exited, or for much too long.</summary>
    public void Run()
    {
        RunFault[] faults =
            [.. Enumerable.Range(0, Scenario.Faults.Length == 0 ? 0 : _random.Next(1, 4)).Select(_ => Choose(Scenario.Faults))];
        int late = Scenario.HasOneSlowLink ? _hub : faults.Contains(RunFault.LateStart) ? _random.Next(_worldSize) : -1;
        for (int rank = 0; rank < _worldSize; rank++)
            StartLater(rank, rank == late ? _random.Next(Scenario.Steps) : _random.NextDouble(), isRestarted: false);
        if (Scenario.OneFault is var (at, _))
            After(at + _random.Next(20), () => Strike(faults[0]));
        else if (Scenario.DrawsTransferSteps)
            StrikeDuringCopies(_random.Next(1, 7));
        else
            Array.ForEach(faults, fault => After(1 + _random.Next(Scenario.Steps), () => Strike(fault)));

        for (TimeSpan end = TimeSpan.FromMinutes(5) + 50 * Scenario.Steps * StepTime; Cluster.Now < end && (_pending > 0 || Running.Any());)
        {
            Cluster.Run(StepTime);
            if (_relay?.RelayStore?.Saved is { Run: > 0 } saved && saved != Kept.LastOrDefault()?.Offer)
                Kept.Add(KeptModel.Read(KeptPath, _relay));
            if (!IsConnected())
                _disturbedAt = Cluster.Now;
        }
    }

    /// <summary>Returns true if a worker is cut off from all others, and has been for the outage timeout; otherwise, false.</summary>
    public bool IsOfflineForLong(int rank) => _partitions.Any(outage =>
        (outage.First, outage.Last) == (rank, rank) && outage.From + _options.OutageTimeout <= Cluster.Now && Cluster.Now < outage.To);

    public PlanRequest? RequestOf(int rank, int batch) =>
        !Scenario.HasPlan ? null
        : Scenario.HasOwnData ? new(DataKind.Own, LengthUnit.Epochs, 1, _machines[rank].OwnSamples, batch)
        : Scenario.CountsSteps ? new(DataKind.Divided, LengthUnit.Steps, Scenario.Steps, Total, batch) { Seed = rank }
        : new(DataKind.Divided, LengthUnit.Epochs, 1, Total, batch) { Prefetch = Scenario.Prefetch };

    /// <summary>Notes that a worker reads a sample, and returns the index of its weight.</summary>
    public long Read(SimulatedWorker worker, long position, long total)
    {
        int rank = worker.Rank;
        long index = Scenario.HasOwnData ? rank * (Total / _worldSize) + position % _machines[rank].OwnSamples : position % total;
        bool isHeldBack = worker.Dpwa.Worker.Parts.Model!.Method is OneWayHost { Runner: { HasListeners: false, IsAlone: false } };
        Reads.Add(new(index, worker, worker.StepTimes.Count - 1) { WasHeldBack = isHeldBack });
        return index;
    }

    public void Stepped(SimulatedWorker worker)
    {
        if (_copies.GetValueOrDefault(worker) < (_copies[worker] = RunChecker.CopiesOf(worker)))
            Disruptions.Add(new(Cluster.Now, Workers: 0));
        if (Scenario.RelayKeeps && worker.Dpwa.Worker.Parts.Model!.Parts is { Replica.Newest: { } published, Ledgers: var ledgers })
        {
            long lacked = RunChecker.LackedBy(MarksOf(published), ledgers.SharedLedger(new()).Samples);
            MostLackedByWorker = Math.Max(MostLackedByWorker, lacked);
        }

        if (Scenario.HasFaults && _random.Next(50) == 0)
            _checkpoints[worker.Rank] = ([.. worker.Weights], worker.Dpwa.Worker.Checkpoints.Capture().Value);
    }

    public void Finished()
    {
        if (EndBegan is not null)
            return;
        EndBegan = Cluster.Now;

        // Without faults, the end takes about a step, and a few transfers.
        for (int left = Scenario.EndFaults.Length == 0 ? 0 : _random.Next(1, 3); left > 0; left--)
            After(_random.NextDouble() * Choose([0.3, 1, 8]) * (1 + Scenario.TransferSteps), () => Strike(Choose(Scenario.EndFaults)));
    }

    /// <summary>Called whenever the record of a worker has changed.</summary>
    public void Reached(SimulatedWorker worker, WorkerEntry entry)
    {
        (RunStage, bool) stage = (entry.Stage, entry.HoldsModel);
        if (!worker.IsRunning || Running.Any(other => other.Rank < worker.Rank) || !_fatalStages.Remove(stage))
            return;

        // A kill may have to wait for a part of the transfer that the stage begins. Most hit the worker that is to save.
        SimulatedWorker victim = _random.Next(4) == 0 ? Choose([.. Running]) : worker;
        After(Choose([0, 0, 0.1]) * _random.NextDouble() * Scenario.TransferSteps, () =>
        {
            History.Add($"{Cluster.Now.TotalSeconds:0.###} s: kill of w{victim.Rank + 1} when w{worker.Rank + 1} is {stage}");
            Disrupt();
            if (Running.Count() > 1)
                victim.Kill(silently: _random.Next(2) == 0);
        });
    }

    public void Save(SimulatedWorker worker)
    {
        string path = Path.Combine(_folder.Location, "model.dat");
        string temporary = worker.Result!.Saving!.TemporaryFor(path);
        File.WriteAllText(temporary, $"{Saves.Count}");
        worker.Result.Saving.Confirm(path, temporary);
        Saves.Add(new(worker, [.. worker.Weights], worker.Result.Summary, Inside.RecordOf(worker.Dpwa).Id.Value, Cluster.Now));
    }

    public void Dispose()
    {
        Workers.ForEach(worker => worker.Dpwa.Dispose());
        _folder.Dispose();
    }

    private ConnectionFault BrokenConnection(Random random) => random.Next(6) switch
    {
        0 => new() { CutAt = random.Next(50_000), Struck = Disrupt },
        1 => new() { DamagedAt = random.Next(50_000), Struck = Disrupt },
        2 when random.Next(3) == 0 => new() { SilentFrom = random.Next(50_000), Struck = Disrupt },
        _ => ConnectionFault.None,
    };

    /// <summary>If setbacks are checked, the depth gets a tensor of its own. A message with samples would round it away.</summary>
    private IEnumerable<TensorInfo> TensorsOf(int length)
    {
        if (double.IsInfinity(Scenario.MaxSetback))
            return ParameterLayout.Flat(length).Tensors;
        return
        [
            new TensorInfo("depth", [SimulatedWorker.FirstSample], ElementType.Float32, TensorRole.Parameter),
            new TensorInfo("samples", [length - SimulatedWorker.FirstSample], ElementType.Float32, TensorRole.Parameter),
        ];
    }

    /// <summary>Returns the weights up to that of the last sample. Those after it only make the model large.</summary>
    private ReadOnlySpan<float> MarksOf(Snapshot model) => Scenario.DrawsTransferSteps
        ? MemoryMarshal.Cast<byte, float>(model.Slice(0, sizeof(float) * (SimulatedWorker.FirstSample + Total)).Span)
        : KeptModel.WeightsOf(model);

    private void Disrupt() => Disruptions.Add(new(Cluster.Now, Workers: 1));

    private T Choose<T>(IReadOnlyList<T> options) => options[_random.Next(options.Count)];

    private (int, double, int) NewMachine() =>
        (Scenario.IsUnequal ? Choose([1, 2, 4]) : UsualBatch, Scenario.IsUnequal ? Choose([1, 1, 2, 3]) : 1,
            Total / _worldSize / Choose([1, 2, 8]));

    private void After(double steps, Action action)
    {
        _pending++;
        Cluster.After(steps * StepTime, () =>
        {
            _pending--;
            action();
        });
    }

    private void StartLater(int rank, double steps, bool isRestarted) => After(steps, () =>
    {
        if (rank >= _worldSize || Running.Any(worker => worker.Rank == rank))
            return;
        if (Cluster.Host(rank) is not null)
            Cluster.Kill(rank);
        if (EndBegan is not null)
            _disturbedAt = Cluster.Now;
        Workers.Add(new(this, rank, _machines[rank].Batch, _machines[rank].Slowdown));
        Workers[^1].Start(
            OptionsOf(rank), _checkpoints.TryGetValue(rank, out (float[], CheckpointState) saved) ? saved : null, isRestarted);
    });

    private DpwaOptions OptionsOf(int rank)
    {
        IReadOnlyList<WorkerAddress> all = _options.Workers(RelayIndex + 1).Workers;
        return !HasRelay
            ? _options.Workers(_worldSize)
            : _options with { Workers = [all[rank]], Discovery = new() { Gossip = _worldSize, Seeds = [all[RelayIndex].Address] } };
    }

    private void StartRelay()
    {
        if (Cluster.Host(RelayIndex) is { IsDown: false })
            return;
        _relay = Cluster.StartRelay(RelayIndex, new() { Discovery = new() { Gossip = _worldSize } });
        if (Scenario.RelayKeeps)
            RelayStore.Start(_relay, new(KeptPath), interval: 30 * StepTime);
    }

    private void StrikeDuringCopies(int faults) => After(1 + _random.NextDouble() * (60 + Scenario.TransferSteps), () =>
    {
        if (EndBegan is not null)
            return;
        Strike(Choose(Scenario.Faults));
        if (faults > 1)
            StrikeDuringCopies(faults - 1);
    });

    /// <summary>Starts a machine with an empty disk in a worker's place, as soon as its rank is free.</summary>
    public void Replace(SimulatedWorker worker)
    {
        _checkpoints.Remove(worker.Rank);
        StartLater(worker.Rank, Admission.LeaseTime / StepTime, isRestarted: false);
    }

    private void Strike(RunFault fault)
    {
        // The main process is the most interesting victim.
        SimulatedWorker[] running = [.. Running];
        SimulatedWorker[] leaders = [.. running.Where(worker => Inside.RecordOf(worker.Dpwa).View.Self.Stage == RunStage.Saver)];
        if (running.Length == 0)
            return;
        SimulatedWorker victim = Choose(leaders.Length > 0 ? leaders : running);
        int later = Choose(Scenario.OneFault?.Steps ?? [5, 30, 100, 400]);
        History.Add($"{Cluster.Now.TotalSeconds:0.###} s: {fault} of w{victim.Rank + 1} ({later})");
        bool hitsOne = fault is RunFault.Crash or RunFault.Leave or RunFault.Preempt or RunFault.Offline or RunFault.Flap
            or RunFault.Replace;
        if (fault != RunFault.Stop)
            Disruptions.Add(new(Cluster.Now, hitsOne ? 1 : running.Length));
        switch (fault)
        {
            case RunFault.Crash when running.Count(worker => !worker.IsLeaving) > 1:
                victim.Kill(silently: _random.Next(2) == 0);
                break;
            case RunFault.Leave when running.Count(worker => !worker.IsLeaving) > 1:
                victim.Leave();
                break;
            case RunFault.Preempt:
                victim.IsPreempted = true;
                break;
            case RunFault.Replace:
                victim.IsPreempted = true;
                After(Choose([0, 50, 300]), () =>
                {
                    if (victim.IsRunning)
                        victim.Kill(silently: true);
                    if (Saves.All(save => !save.Summary.IsFinal))
                        Replace(victim);
                });
                break;
            case RunFault.Offline:
                _partitions.Add(new(victim.Rank, victim.Rank, Cluster.Now, Cluster.Now + later * StepTime));
                break;
            case RunFault.Flap:
                for (int step = 0; step < Scenario.Steps; step += 2 * later)
                {
                    TimeSpan down = Cluster.Now + step * StepTime;
                    _partitions.Add(new(victim.Rank, victim.Rank, down, down + later * StepTime));
                    Disruptions.Add(new(down, Workers: 1));
                }

                break;
            case RunFault.Restart:
                victim.Kill(silently: _random.Next(2) == 0);
                StartLater(victim.Rank, later, isRestarted: true);
                break;
            case RunFault.Sleep when victim.IsAwake:
                VirtualHost host = Cluster.Host(victim.Rank)!;
                host.Freeze(true);
                After(later, () => host.Freeze(false));
                break;
            case RunFault.Partition:
                _partitions.Add(new(0, _random.Next(_worldSize), Cluster.Now, Cluster.Now + later * StepTime));
                break;
            case RunFault.Resume:
                Array.ForEach(running, worker => worker.Kill());
                _worldSize = _random.Next(1, _machines.Length + 1);
                for (int rank = 0; rank < _worldSize; rank++)
                    StartLater(rank, 1 + 9 * _random.NextDouble(), isRestarted: false);
                break;
            case RunFault.TotalLoss:
                _checkpoints.Clear();
                foreach (SimulatedWorker worker in running)
                {
                    worker.Kill(silently: true);
                    StartLater(worker.Rank, Admission.LeaseTime / StepTime + later * _random.NextDouble() / 10, isRestarted: false);
                }

                break;
            case RunFault.Stop when victim is { IsAwake: true, IsTraining: true }:
                victim.Dpwa.Stop("early stopping");
                WasStopped = true;
                break;
            case RunFault.StopApart when !WasStopped && victim is { IsAwake: true, IsTraining: true }:
                _partitions.Add(new(victim.Rank, victim.Rank, Cluster.Now, Cluster.Now + 2000 * StepTime));
                victim.Dpwa.Stop("early stopping");
                WasStopped = true;
                Cluster.Host(victim.Rank)!.Freeze(true);
                After(3 * Scenario.Steps, () => Cluster.Host(victim.Rank)!.Freeze(false));
                break;
            case RunFault.Outage:
                _partitions.AddRange(Enumerable.Range(0, _worldSize).Select(rank =>
                    new NetworkPartition(rank, rank, Cluster.Now, Cluster.Now + later * StepTime)));
                break;
            case RunFault.RelayRestart when _shape == NetworkShape.Relay:
                Cluster.Kill(RelayIndex, silently: _random.Next(2) == 0);
                After(later, StartRelay);
                break;
            case RunFault.HubLoss when running.All(worker => !Inside.RecordOf(worker.Dpwa).View.AnyIs(MemberStatus.Expected)):
                Cluster.Kill(_shape == NetworkShape.Relay ? RelayIndex : _hub, silently: _random.Next(2) == 0);
                break;
        }
    }

    private bool CanConnect(int from, int to) => _shape switch
    {
        NetworkShape.Star => to == _hub,
        NetworkShape.Chain => Math.Abs(from - to) == 1,
        NetworkShape.Relay => to == RelayIndex,
        _ => true,
    };

    /// <summary>Returns true if all processes that have no final model yet can reach each other, directly or not.</summary>
    private bool IsConnected()
    {
        SimulatedWorker[] running = [.. Running];
        List<SimulatedWorker> found = [.. running.Take(1)];
        for (int i = 0; i < found.Count && (Scenario.HasFaults || _shape != NetworkShape.Mesh); i++)
            found.AddRange([.. running.Except(found).Where(other => AreLinked(found[i], other))]);
        return !Scenario.HasFaults || found.Count == running.Length
            || running.All(worker => worker.Result is not null && worker.IsAwake && Saves.Count > 0);

        bool AreLinked(SimulatedWorker one, SimulatedWorker other) =>
            one.IsAwake && other.IsAwake && !Cluster.Network.IsSeparated(one.Rank, other.Rank, Cluster.Now)
            && (CanConnect(one.Rank, other.Rank) || CanConnect(other.Rank, one.Rank) || IsRelayed(one));

        bool IsRelayed(SimulatedWorker worker) =>
            Cluster.Host(RelayIndex) is { IsDown: false } && !Cluster.Network.IsSeparated(worker.Rank, RelayIndex, Cluster.Now);
    }
}
