using System.Net;
using Dpwa.Configuration;
using Dpwa.Discovery;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.SharedMemory;

namespace Dpwa.Hosting;

/// <summary>Runs the parts of a worker on a network, and reports its status.</summary>
/// <remarks>
/// <see cref="Worker"/> owns one runtime, which goes through three stages. The constructor starts to listen and to answer
/// peers, before the model is known. <see cref="Bind"/> adds the model, after which steps are possible.
/// <see cref="CloseAsync"/> says goodbye to the peers. Tools and metrics read the <see cref="Status"/> from other threads
/// while the training goes on.
/// </remarks>
internal sealed class WorkerRuntime
{
    /// <summary>How long running exchanges may take to finish when the worker shuts down.</summary>
    private static readonly TimeSpan TimeToFinish = TimeSpan.FromMilliseconds(200);

    /// <summary>The number of consecutive <c>UpdateSend</c> calls without <c>UpdateWait</c> that triggers a warning.</summary>
    private const int ForgottenWaits = 20;

    private readonly WorkerAddress _self;
    private readonly DpwaOptions _options;
    private readonly INetwork _network;
    private readonly SketchCache _sketches;
    private readonly DateTimeOffset _started;
    private readonly IDisposable _observed;
    private readonly RpcEndpoint _endpoint;
    private readonly DiscoveryWatch? _discovery;
    private int _sendsWithoutWait;

    /// <exception cref="DpwaBindException">The address is in use or does not belong to this machine.</exception>
    public WorkerRuntime(WorkerAddress self, DpwaOptions options, INetwork network, WorkerStart start, IWaiter waiter)
    {
        _self = self;
        _options = options;
        _network = network;
        _started = options.TimeProvider.GetUtcNow();
        Random random = options.Seed is { } seed ? new Random(HashSeed(seed, self.Name)) : new Random();
        _endpoint = new(
            self, options, new(WorkerNames.AllWorkers(options)), random, (ulong)_started.UtcTicks, network, WorkerLog.Of(options));
        Parts = new(_endpoint, start, waiter);
        _sketches = new SketchCache(options.TimeProvider);
        StepHistory = new StepHistory(options.TimeProvider);
        Parts.Status = StatusFor;
        EndPoints = WorkerListener.Open(network, self, options, Log, _endpoint.Connections.AcceptedAsync);
        Log.Listening(self.Name, string.Join(" and ", EndPoints));
        Parts.Addresses?.Begin(self.Port == 0 ? self with { Port = ((IPEndPoint)EndPoints[0]).Port } : self);
        Parts.Begin();
        _observed = DpwaMeter.Observe(() => Status(after: ulong.MaxValue));
        if (options.Discovery is { Gossip: null } discovery)
            _discovery = WatchPeers(discovery);
    }

    public WorkerParts Parts { get; }

    /// <summary>The calls of the training loop; null until the layout of the model is known.</summary>
    public StepCoordinator? Steps { get; private set; }

    /// <summary>The addresses on which the worker listens.</summary>
    public IReadOnlyList<EndPoint> EndPoints { get; }

    public WorkerLog Log => _endpoint.Log;

    /// <summary>The results of the steps.</summary>
    public StepHistory StepHistory { get; }

    /// <inheritdoc cref="WorkerStatus.IsEvaluating"/>
    public bool IsEvaluating { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <inheritdoc cref="WorkerStatus.Evaluation"/>
    public Evaluation? Evaluation { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    public IReadOnlyList<PeerStatus> Peers
    {
        get
        {
            HashSet<string> live = [.. Parts.Heartbeats.View.Alive.Select(peer => peer.Name)];
            return [.. _endpoint.Peers.Statuses(_endpoint.Now).Select(peer => peer with { IsAlive = live.Contains(peer.Name) })];
        }
    }

    private WorkerPhase Phase => Parts.Sessions.Current.State.Phase;

    /// <summary>Sets the live model, once its layout is known.</summary>
    public void Bind(IParameterSet parameters)
    {
        Parts.Bind(parameters, ShareMemory(parameters.Layout));
        Steps = new TrainerWiring(Parts).CreateSteps();
    }

    /// <summary>Waits until the peers have been discovered. Returns false if <paramref name="limit"/> expires first.</summary>
    public bool WaitForDiscovery(TimeSpan left, TimeSpan limit)
    {
        if (_discovery is null || left <= TimeSpan.Zero)
            return true;
        if (limit >= TimeSpan.Zero && limit < left)
            return _discovery.FirstRead.Wait(limit);

        // The whole timeout ends within this call. After it, the worker goes on with the peers that it knows.
        _discovery.FirstRead.Wait(left);
        return true;
    }

    /// <summary>Counts the beginning of a step, to warn of a loop that never ends one.</summary>
    public void CountSend()
    {
        _sendsWithoutWait++;
        if (_sendsWithoutWait == ForgottenWaits)
            Log.UpdateWaitMissing(ForgottenWaits, Wording.Current.UpdateWait);
    }

    /// <summary>Reports the end of a step to the metrics and the status.</summary>
    public void CountWait(in UpdateResult result, double loss)
    {
        _sendsWithoutWait = 0;
        IsEvaluating = false;
        DpwaMeter.Updated(_self.Name, result);
        StepHistory.Waited(result, loss, Parts.Ledgers.Step);
    }

    /// <summary>
    /// Creates memory for the snapshots that peers on this host can read. Returns null if it is not wanted, not useful or not
    /// available.
    /// </summary>
    private ISlotMemory? ShareMemory(ParameterLayout layout)
    {
        bool isWanted = _options.Transport switch
        {
            TransportChoice.SharedMemory => true,
            TransportChoice.Tcp => false,
            _ => _options.Discovery is not null || HasNeighbors(),
        };
        if (!MethodFactory.ReadsSharedMemory(_options, layout) || !isWanted || !_network.AllowsSharedMemory)
            return null;
        if (!Memfd.IsSupported)
        {
            if (_options.Transport == TransportChoice.SharedMemory)
                Log.NotShared("it requires memfd_create, which only Linux has");
            return null;
        }

        var memory = SharedSlots.TryCreate(layout.PayloadLength, out string problem);
        if (memory is null)
            Log.NotShared(problem);
        _endpoint.Memory = memory;
        return memory;
    }

    /// <summary>Returns the status, without a sketch and without the exchanges that the caller already has.</summary>
    public WorkerStatus Status(ulong after)
    {
        using Snapshot? newest = Parts.Model?.Parts.Replica.LeaseNewest();
        var status = new WorkerStatus
        {
            Name = _self.Name,
            Version = DpwaMeter.Version,
            Incarnation = _endpoint.Incarnation,
            Process = Environment.ProcessId,
            Started = _started,
            Now = _options.TimeProvider.GetUtcNow(),
            Phase = Phase,
            IsEvaluating = IsEvaluating,
            Evaluation = Evaluation,
            Clock = Parts.Ledgers.Version.Clock,
            Step = Parts.Ledgers.Step,
            BytesSent = _endpoint.Upload.Bytes,
            Fingerprint = Parts.Layout?.Fingerprint ?? 0,
            Elements = Parts.Layout?.Elements ?? 0,
            SnapshotBytes = newest?.Length ?? 0,
            PublishedStep = newest is { IsAnchor: true } ? Parts.Ledgers.Step : (long?)newest?.Step,
            DuplicateNames = _endpoint.DuplicateNames(),
            Peers = Peers,
            Decisions = Parts.Model is { } model ? model.Method.Describe(model.Parts.Decisions.Status()) : new(),
            Progress = Parts.Loop.Progress.Fraction,
            RunStep = Parts.Loop.Progress.RunStep,
            SecondsLeft = Parts.Loop.Progress.TimeLeft?.TotalSeconds,
            LrFactor = Parts.Loop.Scaling.Factor,
            RunLoss = Parts.Loop.Progress.RecentLoss,
            Samples = Parts.Loop.Progress.Samples is null ? null : Parts.Loop.Batches.OwnSamples,
            RunSamples = Parts.Loop.Progress.Samples,
            RunWorkers = Parts.Loop.Progress.Fraction is null ? null : Parts.Heartbeats.Liveness.Trainers,
            IsMain = Parts.Sessions.Role.IsMain,
        };
        return StepHistory.Complete(status, after);
    }

    /// <summary>Tells the peers that the worker shuts down, and ends its connections.</summary>
    public async ValueTask CloseAsync(WaitUntil wait, WaitForTask finish)
    {
        if (_discovery is not null)
            await finish(_discovery.DisposeAsync()).ConfigureAwait(false);
        Parts.Sessions.Current.Ended?.Close();
        byte[] record = Parts.Heartbeats.Close();
        _observed.Dispose();
        Parts.Model?.Method.Close();

        // Let running calls finish, so that peers see a clean shutdown instead of a failure.
        long start = Parts.Waiter.Time.GetTimestamp();
        while (true)
        {
            bool isClosed = _endpoint.TryClose(record);
            if (isClosed || Parts.Waiter.Time.GetElapsedTime(start) >= TimeToFinish)
                break;
            await wait(static () => false, TimeToFinish / 40).ConfigureAwait(false);
        }

        Parts.Close();
        await finish(_network.DisposeAsync()).ConfigureAwait(false);
        Log.Closed(_self.Name);
    }

    /// <summary>
    /// Answers a status request. A sketch is included only during training, because the distance between a model in
    /// training and the final mean is meaningless.
    /// </summary>
    private byte[] StatusFor(StatusRequest request)
    {
        WorkerStatus status = Status(after: request.After);
        if (!request.WithSketch || Phase != WorkerPhase.Training)
            return status.Encode();

        using Snapshot? snapshot = Parts.Model!.Parts.Replica.LeaseNewest();
        if (snapshot is not null)
            status = status with { Sketch = _sketches.Of(snapshot) };
        return status.Encode();
    }

    private DiscoveryWatch WatchPeers(DiscoveryOptions discovery) => new(
        new FolderDiscovery(Path.GetFullPath(discovery.Folder!)),
        _self with { Port = ((IPEndPoint)EndPoints[0]).Port },
        discovery.Workers,
        _endpoint.AddPeer,
        peer => _endpoint.RemovePeer(peer),
        why => Log.DiscoveryFailed(discovery.ToString(), why),
        _options.TimeProvider);

    /// <summary>Whether another worker runs on the same host, according to the configuration.</summary>
    private bool HasNeighbors() =>
        HostAndPort.IsLoopback(_self.Host)
        || _options.Workers.Any(worker =>
            worker.Name != _self.Name && string.Equals(worker.Host, _self.Host, StringComparison.OrdinalIgnoreCase));

    private static int HashSeed(int seed, string name) =>
        unchecked((int)(NameHash.Of(name) ^ ((ulong)(uint)seed * 0x9E3779B97F4A7C15)));
}
