using System.Net;
using System.Net.Sockets;
using Dpwa.Tests.Faults.Hostile;

namespace Dpwa.Tests.Transport.Security;

/// <summary>A man in the middle: it forwards the traffic between two workers, records it, and can change it.</summary>
internal sealed class Tap : IAsyncDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly CancellationTokenSource _ended = new();
    private readonly Lock _gate = new();
    private readonly MemoryStream _seen = new();
    private readonly int _to;
    private readonly int? _flipped;
    private readonly Task _accepting;

    /// <param name="to">The port of the server.</param>
    /// <param name="flipped">The index of the byte to change in the server's answers; null to change none. The headers of TLS records are
    /// skipped: a changed length would only make the client wait.</param>
    public Tap(int to, int? flipped = null)
    {
        (_to, _flipped) = (to, flipped);
        _listener.Start();
        _accepting = AcceptAsync();
    }

    public int Port => ((IPEndPoint)_listener.LocalEndpoint).Port;

    /// <summary>All bytes sent so far, in both directions.</summary>
    public byte[] Seen
    {
        get
        {
            lock (_gate)
                return _seen.ToArray();
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _ended.CancelAsync();
        _listener.Stop();
        await _accepting;
        _ended.Dispose();
    }

    private async Task AcceptAsync()
    {
        var ways = new List<Task>();
        try
        {
            while (true)
            {
                Socket client = await _listener.AcceptSocketAsync(_ended.Token);
                Socket server = RawClient.NewSocket();
                await server.ConnectAsync(IPAddress.Loopback, _to);
                ways.Add(PassAsync(client, server, flipped: null));
                ways.Add(PassAsync(server, client, _flipped));
            }
        }
        catch (Exception e) when (e is OperationCanceledException or SocketException or ObjectDisposedException)
        {
            // The test is over.
        }

        await Task.WhenAll(ways);
    }

    private async Task PassAsync(Socket from, Socket to, int? flipped)
    {
        using (from)
        {
            try
            {
                byte[] bytes = new byte[16 * 1024];
                var records = new Records();
                for (int at = 0, count; (count = await from.ReceiveAsync(bytes, _ended.Token)) > 0; at += count)
                {
                    for (int i = 0; flipped is not null && i < count; i++)
                    {
                        if (records.IsContent(bytes[i]) && at + i >= flipped)
                            (bytes[i], flipped) = ((byte)(bytes[i] ^ 1), null);
                    }

                    lock (_gate)
                        _seen.Write(bytes, 0, count);
                    for (ReadOnlyMemory<byte> rest = bytes.AsMemory(0, count); !rest.IsEmpty;)
                        rest = rest[await to.SendAsync(rest, _ended.Token)..];
                }

                to.Shutdown(SocketShutdown.Send);
            }
            catch (Exception e) when (e is OperationCanceledException or SocketException or ObjectDisposedException)
            {
                to.Dispose();
            }
        }
    }

    /// <summary>Follows a stream of TLS records. Each has a header of five bytes, of which the last two are its length.</summary>
    private sealed class Records
    {
        private const int HeaderSize = 5;
        private int _position;
        private ushort _length;

        public bool IsContent(byte next)
        {
            bool isContent = _position++ >= HeaderSize;
            if (!isContent)
                _length = (ushort)((_length << 8) | next);
            if (_position == HeaderSize + _length)
                _position = 0;
            return isContent;
        }
    }
}
