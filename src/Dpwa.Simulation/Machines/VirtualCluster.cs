using System.Buffers;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Relays;
using Dpwa.Simulation.Network;
using Dpwa.Storage;
using Microsoft.Extensions.Logging;

namespace Dpwa.Simulation.Machines;

/// <summary>
/// A cluster of real workers (<see cref="WorkerParts"/>) in virtual time, on a virtual network and in one thread. Everything that happens
/// depends only on the seed.
/// </summary>
internal sealed class VirtualCluster
{
    private readonly PeerList _peers;
    private readonly DpwaOptions _options;
    private readonly int _seed;
    private readonly VirtualHost?[] _hosts;
    private readonly VirtualWorker[] _workers = [];
    private readonly TrainingSeries?[] _series;
    private readonly ILogger _log;
    private ulong _trace;
    private ulong _incarnations;
    private long _bytesBeforeRestarts;

    /// <summary>Creates a cluster with all workers of the options.</summary>
    /// <param name="options">The options of every worker.</param>
    /// <param name="layout">The layout of every worker's model.</param>
    /// <param name="seed">The seed.</param>
    /// <param name="network">The network; null for a latency of 1 ms.</param>
    public VirtualCluster(DpwaOptions options, ParameterLayout layout, int seed, VirtualNetworkSettings? network = null)
        : this(options, _ => new VirtualModel(layout), seed, network ?? new())
    {
    }

    /// <summary>Creates a cluster with a model for each worker.</summary>
    public VirtualCluster(DpwaOptions options, Func<int, VirtualModel> modelOf, int seed, VirtualNetworkSettings network)
        : this(options, seed, network) => _workers = [.. options.Workers.Select((_, index) => NewWorker(index, modelOf(index)))];

    /// <summary>Creates a cluster in which no worker runs yet. Start them with <see cref="Connect"/>.</summary>
    public VirtualCluster(DpwaOptions options, int seed, VirtualNetworkSettings? network = null)
    {
        _options = options;
        _peers = new PeerList(options.Workers);
        _seed = seed;
        Random = new Random(seed);
        Network = new VirtualNetwork(network ?? new(), options.Workers.Count, seed);
        Buffers = ArrayPool<byte>.Create(maxArrayLength: int.MaxValue, maxArraysPerBucket: 2 * options.Workers.Count + 1);
        _log = StrictLogger.Of(options, Events);
        _hosts = new VirtualHost?[options.Workers.Count];
        _series = new TrainingSeries?[options.Workers.Count];
    }

    public EventQueue Events { get; } = new();

    public TimeSpan Now => Events.Now;

    public VirtualNetwork Network { get; }

    /// <summary>The memory for bytes in flight. The shared pool keeps too few for thousands of connections.</summary>
    public ArrayPool<byte> Buffers { get; }

    /// <summary>The timeout for a peer.</summary>
    public TimeSpan PeerTimeout => _options.Timeout;

    /// <summary>The generator for faults and scheduling delays.</summary>
    public Random Random { get; }

    /// <summary>Draws the faults on one direction of a new connection; null for none.</summary>
    public Func<Random, ConnectionFault>? Faults { get; set; }

    /// <summary>Returns true for a worker that accepts no connections, and can only open them.</summary>
    public Func<int, bool>? IsBehindFirewall { get; set; }

    /// <summary>Returns true if a router drops the connections that one worker opens to another. Open connections work both ways.</summary>
    public Func<int, int, bool>? IsDropped { get; set; }

    /// <summary>The markers of ended runs that all workers share, or null if they have no common home directory.</summary>
    public StateStore? Store { get; set; }

    /// <inheritdoc cref="WorkerStart.RescueFolder"/>
    public string? RescueFolder { get; set; }

    public int Count => _hosts.Length;

    /// <summary>The bytes of models that all workers have sent.</summary>
    public long BytesSent => _bytesBeforeRestarts + _workers.Sum(worker => worker.Worker.Endpoint.Upload.PayloadBytes);

    /// <summary>A hash of all deliveries, in order, and of the current models.</summary>
    public ulong TraceHash
    {
        get
        {
            ulong hash = _trace;
            foreach (VirtualWorker worker in _workers)
            {
                foreach (float value in worker.Model.Values())
                    hash = NormalStream.Key((long)hash, BitConverter.SingleToInt32Bits(value));
            }

            return hash;
        }
    }

    public VirtualModel Model(int index) => _workers[index].Model;

    /// <summary>Returns a worker, with its host and its model.</summary>
    public VirtualWorker this[int index] => _workers[index];

    /// <summary>Returns the machine of a worker; null if the worker has never run.</summary>
    public VirtualHost? Host(int index) => _hosts[index];

    /// <summary>
    /// Starts a worker with the public API. Its blocking calls run the simulation until they return. Await its asynchronous calls only
    /// within an event. After <c>Dispose</c>, the next connection belongs to the same process; after <see cref="Kill"/>, to a new one.
    /// </summary>
    /// <param name="index">The index of the worker.</param>
    /// <param name="parameters">The model, or null for flat vectors.</param>
    /// <param name="options">The options of this worker; null for those of the cluster.</param>
    /// <param name="isRestarted">true if a launcher has started this new process, as <c>dpwa run</c> does after a failure.</param>
    public DpwaConnection Connect(int index, IParameterSet? parameters = null, DpwaOptions? options = null, bool isRestarted = false)
    {
        VirtualHost host = StartHost(index);
        options ??= _options;
        options = options with
        {
            TimeProvider = host,
            Seed = HashCode(index, _incarnations),
            LoggerFactory = StrictLogger.Of(options, Events),
        };
        TrainingSeries series = _series[index] ?? new(isRestarted, _ => Store) { RescueFolder = RescueFolder };
        _series[index] = series;
        return new(new Worker(_peers.Names[index], options, host, new VirtualWaiter(host), series), parameters);
    }

    /// <summary>Starts a process on the machine of an index. It listens once <see cref="VirtualHost.Accept"/> is set.</summary>
    public VirtualHost StartHost(int index)
    {
        Events.Enter();
        return NewHost(index, ++_incarnations);
    }

    /// <summary>Starts a relay on the machine of an index, in place of a worker.</summary>
    public Relay StartRelay(int index, DpwaOptions options)
    {
        VirtualHost host = StartHost(index);
        var relay = new Relay(options with { LoggerFactory = StrictLogger.Of(options, Events) }, host);
        host.Accept = relay.Endpoint.Connections.AcceptedAsync;
        return relay;
    }

    /// <summary>Returns the machine of a worker, or of an address without a worker's name, such as that of a relay.</summary>
    public int IndexOf(WorkerAddress worker) => _peers.IndexOf(worker.Name) is >= 0 and var index
        ? index
        : _peers.Workers.Select(known => known.Address).ToList().IndexOf(worker.Address);

    /// <summary>Starts a step of a worker.</summary>
    public void UpdateSend(int index, double loss)
    {
        Events.Enter();
        _workers[index].Steps.BeginStep(loss);
    }

    /// <summary>Ends a step of a worker, and averages as soon as its exchange is decided.</summary>
    public async ValueTask<UpdateResult> UpdateWaitAsync(int index, double loss)
    {
        Events.Enter();
        VirtualWorker worker = _workers[index];
        TimeSpan start = Now;
        UpdateResult? result = await worker.Steps.EndStepAsync(loss, worker.Wait, Timeout.InfiniteTimeSpan).ConfigureAwait(false);
        return result!.Value with { Waited = Now - start };
    }

    /// <summary>Ends the process of a worker.</summary>
    /// <param name="index">The index of the worker.</param>
    /// <param name="silently">true to simulate a power failure: connections do not close, and peers notice only by timeouts.</param>
    public void Kill(int index, bool silently = false)
    {
        _hosts[index]!.Kill(silently);
        _series[index] = null;
    }

    /// <summary>Restarts a worker with a model, or with the one that it had.</summary>
    public void Restart(int index, VirtualModel? model = null)
    {
        VirtualWorker old = _workers[index];
        if (!old.Host.IsDown)
            Kill(index);
        _bytesBeforeRestarts += old.Worker.Endpoint.Upload.PayloadBytes;
        _workers[index] = NewWorker(index, model ?? old.Model);
    }

    /// <summary>Stops a worker like SIGSTOP, or continues it. Its events are queued meanwhile.</summary>
    public void Freeze(int index, bool frozen) => _hosts[index]!.Freeze(frozen);

    /// <inheritdoc cref="EventQueue.RunNext"/>
    public bool RunNext() => Events.RunNext();

    /// <inheritdoc cref="EventQueue.Run"/>
    public void Run(TimeSpan duration) => Events.Run(duration);

    /// <summary>Adds a delivery to the trace.</summary>
    public void Note(int from, int to, int bytes) => _trace = NormalStream.Key((long)_trace, Now.Ticks, from, to, bytes);

    private VirtualWorker NewWorker(int index, VirtualModel model)
    {
        ulong incarnation = ++_incarnations;
        WorkerAddress worker = _peers.Workers[index];
        VirtualHost host = NewHost(index, incarnation);
        var random = new Random(HashCode(index, incarnation));
        return new(new(worker, _options, _peers, random, incarnation, host, new(_log)), new(index, Count), host, model);
    }

    private VirtualHost NewHost(int index, ulong incarnation) => _hosts[index] = new(this, index, _peers.Workers[index], incarnation);

    // HashCode.Combine gives different results in each process.
    private int HashCode(int index, ulong incarnation) =>
        unchecked((int)((((ulong)(uint)_seed << 32) + (ulong)index * 0x9E3779B9 + incarnation * 0x85EBCA6B) * 0x9E3779B97F4A7C15 >> 32));

    /// <summary>Ends the simulation with an internal error, which a real worker would only log.</summary>
    private sealed class StrictLogger(ILogger logger, EventQueue events) : SingleLogger
    {
        public static StrictLogger Of(DpwaOptions options, EventQueue events) => new(options.LoggerFactory.CreateLogger("Dpwa"), events);

        public override bool IsEnabled(LogLevel logLevel) => logLevel == LogLevel.Error || logger.IsEnabled(logLevel);

        public override void Log<TState>(
            LogLevel level, EventId id, TState state, Exception? error, Func<TState, Exception?, string> formatter)
        {
            if (error is not null)
                events.Fail(error);
            logger.Log(level, id, state, error, formatter);
        }
    }
}
