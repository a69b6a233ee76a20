using System.Net;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Simulation.Network;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;

namespace Dpwa.Simulation.Machines;

/// <summary>The machine of a virtual worker, as the worker sees it: its clock, its timers and its connections.</summary>
internal sealed class VirtualHost(VirtualCluster cluster, int index, WorkerAddress worker, ulong incarnation) : TimeProvider, INetwork
{
    private readonly Queue<Action> _waiting = new();
    private readonly List<VirtualDuplex> _connections = [];

    public VirtualCluster Cluster => cluster;

    public int Index => index;

    /// <summary>The worker's name and address, as its peers describe it.</summary>
    public string Description { get; } = worker.ToString();

    /// <summary>Serves connections; null if nobody can connect to this worker.</summary>
    public Func<IDuplex, ValueTask>? Accept { get; set; }

    /// <summary>Whether the process has ended.</summary>
    public bool IsDown { get; private set; }

    /// <summary>Whether the process is suspended, so that its events are queued.</summary>
    public bool IsFrozen { get; private set; }

    public int Connections => _connections.Count;

    public bool AllowsSharedMemory => false;

    public TimeProvider Time => this;

    public override long TimestampFrequency => TimeSpan.TicksPerSecond;

    public override long GetTimestamp() => cluster.Now.Ticks;

    /// <summary>Returns the virtual date, offset by the incarnation, because a worker uses its start time as its incarnation.</summary>
    public override DateTimeOffset GetUtcNow() => DateTimeOffset.UnixEpoch + cluster.Now + TimeSpan.FromTicks((long)incarnation);

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        var timer = new VirtualTimer(this, callback, state);
        timer.Change(dueTime, period);
        return timer;
    }

    public void Run(Func<ValueTask> work) => cluster.Events.Watch(work());

    public ValueTask<IDuplex> ConnectAsync(WorkerAddress peer) => ConnectAsync(peer, cluster.PeerTimeout);

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<IDuplex> ConnectAsync(WorkerAddress peer, TimeSpan timeout)
    {
        int to = cluster.IndexOf(peer);
        if (cluster.Network.IsSeparated(index, to, cluster.Now) || cluster.IsDropped?.Invoke(index, to) is true)
        {
            // There is no answer, not even a refusal.
            await cluster.Events.Until(cluster.Now + timeout);
            throw new TransportException(new(FailureKind.ConnectTimedOut, $"{peer} did not accept a connection"));
        }

        // One round trip.
        await cluster.Events.Until(cluster.Now + cluster.Network.Latency() + cluster.Network.Latency());
        VirtualHost? there = cluster.Host(to);
        bool isBlocked = cluster.IsBehindFirewall?.Invoke(to) is true;
        if (IsDown || there is not { IsDown: false } || isBlocked || cluster.Network.HasFailed(index, to, cluster.Now))
            throw new TransportException(new(FailureKind.Unreachable, $"{peer} cannot be reached") { IsRefused = there?.IsDown is true });
        (VirtualDuplex mine, VirtualDuplex theirs) = VirtualDuplex.Pair(this, there);
        there.Deliver(() => cluster.Events.Watch(there.Accept!(theirs)));
        return mine;
    }

    public IReadOnlyList<EndPoint> Listen(WorkerAddress self, Func<IDuplex, ValueTask> accepted)
    {
        Accept = accepted;
        return [new DnsEndPoint(self.Host, self.Port)];
    }

    public ValueTask DisposeAsync()
    {
        Kill(silently: false);
        return default;
    }

    /// <summary>Runs an event of this worker, unless its process is suspended or has ended.</summary>
    public void Deliver(Action action)
    {
        if (IsFrozen)
            _waiting.Enqueue(action);
        else if (!IsDown)
            action();
    }

    public void Freeze(bool isFrozen)
    {
        IsFrozen = isFrozen;
        while (!IsFrozen && _waiting.TryDequeue(out Action? next))
            Deliver(next);
    }

    /// <summary>Ends the process.</summary>
    /// <param name="silently">true to simulate a power failure: connections do not close, and peers notice only by timeouts.</param>
    public void Kill(bool silently)
    {
        IsDown = true;
        foreach (VirtualDuplex connection in _connections.ToArray())
            connection.Die(silently);
    }

    public void Add(VirtualDuplex connection) => _connections.Add(connection);

    public void Remove(VirtualDuplex connection) => _connections.Remove(connection);

    /// <summary>A timer with at most one event in the queue, so that extending it costs nothing.</summary>
    private sealed class VirtualTimer(VirtualHost host, TimerCallback callback, object? state) : ITimer
    {
        private static readonly TimeSpan Never = TimeSpan.MaxValue;

        private TimeSpan _due;
        private TimeSpan _queued = Never;
        private int _event;

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            _due = dueTime == Timeout.InfiniteTimeSpan ? Never : host.Cluster.Now + dueTime;
            Queue();
            return true;
        }

        public void Dispose()
        {
            if (_queued != Never)
                host.Cluster.Events.Cancel(_event);
            _queued = Never;
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return default;
        }

        private void Queue()
        {
            if (_due >= _queued)
                return;
            Dispose();
            _event = host.Cluster.Events.At(_queued = _due, EventPhase.Network, static (timer, _) => ((VirtualTimer)timer).Fire(), this);
        }

        private void Fire()
        {
            _queued = Never;
            if (_due > host.Cluster.Now)
                Queue();
            else
                host.Deliver(() => callback(state));
        }
    }
}
