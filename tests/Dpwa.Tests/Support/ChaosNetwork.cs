using System.Collections.Concurrent;
using System.Net;
using Dpwa.Rpc;

namespace Dpwa.Tests.Support;

/// <summary>The network of one worker, which a test can freeze, as SIGSTOP does, or cut, as SIGKILL does.</summary>
internal sealed class ChaosNetwork(INetwork inner) : INetwork
{
    private readonly ConcurrentBag<IDuplex> _open = [];
    private readonly ManualResetEventSlim _isThawed = new(true);
    private volatile bool _isCut;
    private long _received;

    public TimeProvider Time => inner.Time;

    /// <summary>The number of bytes that the worker has received, and has dealt with: it waits for more.</summary>
    public long Received => Volatile.Read(ref _received);

    public void Run(Func<ValueTask> work) => inner.Run(work);

    public IReadOnlyList<EndPoint> Listen(DpwaNode self, Func<IDuplex, ValueTask> accepted) =>
        inner.Listen(self, duplex => accepted(Track(duplex)));

    public async ValueTask<IDuplex> ConnectAsync(DpwaNode peer)
    {
        _isThawed.Wait();
        if (_isCut)
            throw new TransportException(new(FailureKind.Unreachable, "this node is dead"));
        return Track(await inner.ConnectAsync(peer));
    }

    public void Freeze() => _isThawed.Reset();

    public void Thaw() => _isThawed.Set();

    /// <summary>Closes all connections of the worker. Nothing reaches its peers any more, not even a goodbye.</summary>
    public void Cut()
    {
        _isCut = true;
        foreach (IDuplex open in _open)
            open.Abort();
        Thaw();
    }

    public ValueTask DisposeAsync() => inner.DisposeAsync();

    private Duplex Track(IDuplex duplex)
    {
        _open.Add(duplex);
        if (_isCut)
            duplex.Abort();
        return new(this, duplex);
    }

    private sealed class Duplex(ChaosNetwork network, IDuplex inner) : IDuplex
    {
        private int _new;

        public string Remote => inner.Remote;

        public string? Identity => inner.Identity;

        public void Post(ReadOnlySpan<byte> message)
        {
            network._isThawed.Wait();
            if (!network._isCut)
                inner.Post(message);
        }

        public ValueTask WhenReadableAsync() => inner.WhenReadableAsync();

        public async ValueTask<Moved> MoveAsync(ReadOnlyMemory<byte> send, Memory<byte> receive)
        {
            network._isThawed.Wait();
            Interlocked.Add(ref network._received, _new);
            Moved moved = await inner.MoveAsync(send, receive);
            _new = moved.Received;
            network._isThawed.Wait();
            return moved;
        }

        /// <summary>A frozen process does not end connections, either.</summary>
        public void Abort() => _ = Task.Run(() =>
        {
            network._isThawed.Wait();
            inner.Abort();
        });

        public void Dispose() => inner.Dispose();
    }
}
