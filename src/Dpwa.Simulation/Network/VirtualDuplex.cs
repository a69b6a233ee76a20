using System.Threading.Tasks.Sources;
using Dpwa.Simulation.Machines;
using Dpwa.Transport.Rpc;

namespace Dpwa.Simulation.Network;

/// <summary>
/// One end of a virtual connection. It carries real bytes, and hands them over when they arrive. The continuation of its single pending
/// call runs inside the event that completes it. A large cluster has many connections, so each is a single object.
/// </summary>
internal sealed class VirtualDuplex : IDuplex, IValueTaskSource<Moved>
{
    /// <summary>The byte count that signals the end of the stream.</summary>
    private const int End = -1;

    /// <summary>Enough for a header with a tiny model.</summary>
    private const int MinBuffer = 256;

    private static readonly Action<object, int> Arrived = static (duplex, count) => ((VirtualDuplex)duplex).Receive(count);
    private static readonly Action<object, int> Woken = static (duplex, _) => ((VirtualDuplex)duplex).Wake();

    private readonly VirtualHost _owner;
    private readonly ConnectionFault _fault;
    private readonly int _window;
    private VirtualDuplex _other = null!;

    // Bytes from the other end: those in [_head, _head + _ready) have arrived, and those up to _head + _filled are in progress.
    private VirtualStream _incoming;
    private TimeSpan _arrivesAt;
    private int _arrival;
    private byte[] _bytes = [];
    private int _head;
    private int _filled;
    private int _ready;
    private long _total;
    private bool _isClosed;
    private bool _isCut;
    private bool _hasEnded;
    private bool _isForgotten;

    // The pending call.
    private ReadOnlyMemory<byte> _send;
    private Memory<byte> _receive;
    private Action<object?>? _continuation;
    private object? _state;
    private Moved _moved;

    /// <summary>The second pending call of a relay, which sends and receives in separate calls.</summary>
    private SecondCall? _second;

    private VirtualDuplex(VirtualHost owner, int window)
    {
        _owner = owner;
        _incoming.LastSent = owner.Cluster.Now;
        _fault = Cluster.Faults?.Invoke(Cluster.Random) ?? ConnectionFault.None;
        _window = Math.Min(_fault.Window, window);
        owner.Add(this);
    }

    public string Remote => _other._owner.Description;

    public string? Identity => null;

    private VirtualCluster Cluster => _owner.Cluster;

    public static (VirtualDuplex Here, VirtualDuplex There) Pair(VirtualHost here, VirtualHost there)
    {
        int window = here.Cluster.Network.WindowBetween(here.Index, there.Index);
        var a = new VirtualDuplex(here, window);
        var b = new VirtualDuplex(there, window);
        a._other = b;
        b._other = a;
        return (a, b);
    }

    public void Post(ReadOnlySpan<byte> message)
    {
        if (!_isClosed)
            _other.Put(message, int.MaxValue);
    }

    /// <summary>Returns at once: here, no call holds a thread.</summary>
    public ValueTask WhenReadableAsync() => default;

    public ValueTask<Moved> MoveAsync(ReadOnlyMemory<byte> send, Memory<byte> receive)
    {
        Cluster.Events.ThrowIfElsewhere();
        bool hesitates = _fault.Hesitates && Cluster.Random.Next(3) == 0;
        if (!hesitates && TryMove(send, receive) is { } moved)
            return new(moved);
        if (hesitates)
            WakeLater();
        if (_continuation is not null)
        {
            _second = new(send, receive, new());
            return new(_second.Done.Task);
        }

        _send = send;
        _receive = receive;
        return new(this, token: 0);
    }

    public void Abort()
    {
        if (_isClosed)
            return;
        Die(silently: false);
        Wake();
    }

    public void Dispose() => Abort();

    /// <summary>Closes the connection because its process has ended.</summary>
    public void Die(bool silently)
    {
        if (!silently && !_other._isClosed)
            _other.Arrive(End);
        _isClosed = true;
        _owner.Remove(this);
    }

    Moved IValueTaskSource<Moved>.GetResult(short token) => _moved;

    ValueTaskSourceStatus IValueTaskSource<Moved>.GetStatus(short token) => ValueTaskSourceStatus.Pending;

    void IValueTaskSource<Moved>.OnCompleted(
        Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags)
    {
        _continuation = continuation;
        _state = state;
    }

    /// <summary>Moves what can move now. Returns null if the call must wait, and zero bytes if the connection has ended.</summary>
    private Moved? TryMove(ReadOnlyMemory<byte> send, Memory<byte> receive)
    {
        if (_isClosed)
            return default(Moved);
        int sent = send.IsEmpty ? 0 : _other.Put(send.Span, _other._window);
        int received = Math.Min(receive.Length, _ready);
        if (received > 0)
        {
            _bytes.AsSpan(_head, received).CopyTo(receive.Span);
            _head += received;
            _ready -= received;
            _filled -= received;
            if (_filled == 0)
                Return();

            // There is room to send more. This window update does not queue behind the data in flight.
            if (_window < int.MaxValue)
                _other.WakeLater();
        }
        else if (_hasEnded && (!receive.IsEmpty || sent == 0))
        {
            return default(Moved);
        }

        return sent > 0 || received > 0 ? new(sent, received) : null;
    }

    /// <summary>Accepts bytes from the other end. Returns how many fit into the window.</summary>
    private int Put(ReadOnlySpan<byte> bytes, int window)
    {
        if (_isClosed)
            return bytes.Length;
        if (!_isCut && Cluster.Network.HasFailed(_other._owner.Index, _owner.Index, Cluster.Now))
            Cut();
        int count = _isCut ? 0 : (int)Math.Min(Math.Min(bytes.Length, window - _filled), _fault.CutAt - _total);
        if (count <= 0)
            return 0;
        MakeRoom(count);
        bytes[..count].CopyTo(_bytes.AsSpan(_head + _filled));
        Deliver(count);
        return count;
    }

    /// <summary>Applies the connection's faults to the bytes that were just buffered, and schedules those that arrive.</summary>
    private void Deliver(int count)
    {
        if (_fault.DamagedAt >= _total && _fault.DamagedAt < _total + count)
            _bytes[_head + _filled + (int)(_fault.DamagedAt - _total)] ^= 0x10;
        _isForgotten |= Cluster.Now - _incoming.LastSent > _fault.ForgottenAfter;
        int delivered = _isForgotten ? 0 : (int)Math.Clamp(_fault.SilentFrom - _total, 0, count);
        _filled += count;
        _total += count;
        if (_total >= Math.Min(_fault.CutAt, Math.Min(_fault.DamagedAt, _fault.SilentFrom)))
            _fault.Struck?.Invoke();
        for (int packet = Cluster.Network.MaxPacket; delivered > 0; delivered -= packet)
            Arrive(Math.Min(delivered, packet));
        if (_total == _fault.CutAt)
            Cut();
    }

    private void Cut()
    {
        _isCut = true;
        Arrive(End);
        _other.Arrive(End);
    }

    private void MakeRoom(int count)
    {
        if (_head + _filled + count <= _bytes.Length)
            return;
        byte[] larger = _filled + count > _bytes.Length ? Cluster.Buffers.Rent(Math.Max(MinBuffer, _filled + count)) : _bytes;
        Buffer.BlockCopy(_bytes, _head, larger, 0, _filled);
        if (larger != _bytes)
            Return();
        _bytes = larger;
        _head = 0;
    }

    private void Return()
    {
        Cluster.Buffers.Return(_bytes);
        _bytes = [];
        _head = 0;
    }

    /// <summary>Schedules the arrival of bytes, or of the end of the stream, from the other side.</summary>
    private void Arrive(int count)
    {
        if (!Cluster.Network.Carries(_other._owner.Index, _owner.Index, Math.Max(0, count), ref _incoming, Cluster.Now))
            return;

        // Merge bytes that arrive at the same instant into one event. Faulty connections keep separate events, to test more
        // interleavings.
        if (count != End && _arrivesAt == _incoming.LastArrival && _fault == ConnectionFault.None)
            Cluster.Events.Extend(_arrival, count);
        else
            _arrival = Cluster.Events.At(_incoming.LastArrival, EventPhase.Network, Arrived, this, count);
        _arrivesAt = count == End ? TimeSpan.Zero : _incoming.LastArrival;
    }

    private void Receive(int count)
    {
        Cluster.Note(_other._owner.Index, _owner.Index, count);
        if (count == End)
            _hasEnded = true;
        else
            _ready += count;
        Wake();
    }

    /// <summary>Resumes the pending call if it can make progress.</summary>
    private void Wake()
    {
        if (_owner.IsFrozen)
        {
            _owner.Deliver(Wake);
            return;
        }

        if (!_owner.IsDown && _continuation is { } next && TryMove(_send, _receive) is { } moved)
        {
            _continuation = null;
            _moved = moved;
            next(_state);
        }

        if (!_owner.IsDown && _second is { } second && TryMove(second.Send, second.Receive) is { } movedToo)
        {
            _second = null;
            second.Done.SetResult(movedToo);
        }
    }

    private void WakeLater() => Cluster.Events.At(Cluster.Now + Cluster.Network.Latency(), EventPhase.Network, Woken, this);

    private sealed record SecondCall(ReadOnlyMemory<byte> Send, Memory<byte> Receive, TaskCompletionSource<Moved> Done);
}

/// <summary>The faults on one direction of a connection, counted in bytes from its start.</summary>
internal sealed record ConnectionFault
{
    public static readonly ConnectionFault None = new();

    /// <summary>The number of bytes after which the connection breaks.</summary>
    public long CutAt { get; init; } = long.MaxValue;

    /// <summary>The byte that arrives with an inverted bit.</summary>
    public long DamagedAt { get; init; } = long.MaxValue;

    /// <summary>The number of bytes after which nothing arrives any more, without an error, as behind some firewalls.</summary>
    public long SilentFrom { get; init; } = long.MaxValue;

    /// <summary>Called with each write from the first of these bytes on.</summary>
    public Action? Struck { get; init; }

    /// <summary>The time without a byte after which nothing arrives any more.</summary>
    public TimeSpan ForgottenAfter { get; init; } = TimeSpan.MaxValue;

    /// <summary>The maximum number of bytes in flight.</summary>
    public int Window { get; init; } = int.MaxValue;

    /// <summary>
    /// Whether a third of the calls are delayed at random, to test interleavings that otherwise only real threads produce.
    /// </summary>
    public bool Hesitates { get; init; }
}
