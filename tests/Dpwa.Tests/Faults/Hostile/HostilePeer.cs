using System.Net;
using System.Net.Sockets;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>A peer that listens on a real socket and runs a script for each connection.</summary>
internal sealed class HostilePeer : IAsyncDisposable
{
    public const string Name = "evil";

    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly CancellationTokenSource _ended = new();
    private readonly Func<Visit, Task> _script;
    private readonly List<Task> _visits = [];
    private readonly Task _accepting;
    private int _connections;

    public HostilePeer(Func<Visit, Task> script)
    {
        _script = script;
        _listener.Start();
        Node = new WorkerAddress(Name, "127.0.0.1", ((IPEndPoint)_listener.LocalEndpoint).Port);
        _accepting = Task.Run(AcceptAsync);
    }

    /// <summary>The name and address of this peer, for the worker under test.</summary>
    public WorkerAddress Node { get; }

    /// <summary>The number of connections so far.</summary>
    public int Connections => Volatile.Read(ref _connections);

    public async ValueTask DisposeAsync()
    {
        await _ended.CancelAsync();
        _listener.Stop();
        await _accepting;
        await Task.WhenAll(_visits);
        _ended.Dispose();
    }

    private async Task AcceptAsync()
    {
        try
        {
            while (true)
            {
                Socket client = await _listener.AcceptSocketAsync(_ended.Token);
                Interlocked.Increment(ref _connections);
                _visits.Add(Task.Run(() => VisitAsync(client)));
            }
        }
        catch (Exception e)
            when (e is OperationCanceledException or SocketException or ObjectDisposedException or InvalidOperationException)
        {
            // The test is over.
        }
    }

    private async Task VisitAsync(Socket client)
    {
        using (client)
        {
            try
            {
                await _script(new Visit(client, _ended.Token));
            }
            catch (Exception e) when (e is OperationCanceledException or SocketException or IOException or ObjectDisposedException)
            {
                // The worker closed the connection, or the test is over.
            }
        }
    }
}

/// <summary>A peer that accepts connections and never says anything.</summary>
internal sealed class SilentPeer : IAsyncDisposable
{
    private readonly TaskCompletionSource _asked = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly HostilePeer _peer;

    public SilentPeer() => _peer = new(async visit =>
    {
        await visit.Data();
        _asked.TrySetResult();
        await visit.Stall();
    });

    public WorkerAddress Node => _peer.Node;

    /// <summary>Completes when the first bytes have arrived, so that the worker waits for an answer.</summary>
    public Task Asked => _asked.Task.WaitAsync(TestContext.Current.CancellationToken);

    public ValueTask DisposeAsync() => _peer.DisposeAsync();
}

/// <summary>A connection to a <see cref="HostilePeer"/>. It is closed when the script returns.</summary>
internal sealed class Visit(Socket socket, CancellationToken ended)
{
    /// <summary>Reads one complete request.</summary>
    public async Task<WireMessage> Request()
    {
        await using var stream = new NetworkStream(socket);
        return await WireMessage.ReadAsync(async count =>
        {
            byte[] bytes = new byte[count];
            await stream.ReadExactlyAsync(bytes, ended);
            return bytes;
        });
    }

    /// <summary>Waits for data, but does not read it.</summary>
    public async Task Data() => await socket.ReceiveAsync(Memory<byte>.Empty, ended);

    public async Task Send(ReadOnlyMemory<byte> bytes)
    {
        while (!bytes.IsEmpty)
            bytes = bytes[await socket.SendAsync(bytes, ended)..];
    }

    public Task Send(WireMessage header, byte[]? body = null) => Send(Frames.Of(header, body));

    /// <summary>Keeps the connection open and does nothing until the test is over.</summary>
    public Task Stall() => Task.Delay(Timeout.Infinite, ended);

    /// <summary>Discards all data until the worker closes the connection.</summary>
    public async Task UntilClosed()
    {
        byte[] rest = new byte[4096];
        while (await socket.ReceiveAsync(rest, ended) > 0)
        {
        }
    }

    /// <summary>Closes the connection with a reset (RST) instead of a normal end (FIN).</summary>
    public void Reset()
    {
        socket.LingerState = new LingerOption(true, 0);
        socket.Close();
    }
}
