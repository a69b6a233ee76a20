using System.Net;
using System.Net.Sockets;

namespace Dpwa.Cli.Tests.Support;

/// <summary>
/// A server that is not a worker. It sends the same answer to every request and closes the connection.
/// </summary>
internal sealed class FixedResponseServer : IAsyncDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly Task _serving;

    public FixedResponseServer(byte[] answer)
    {
        _listener.Start();
        _serving = ServeAsync(answer);
    }

    public EndPoint EndPoint => _listener.LocalEndpoint;

    public async ValueTask DisposeAsync()
    {
        _listener.Dispose();
        await _serving.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task ServeAsync(byte[] answer)
    {
        while (true)
        {
            using TcpClient client = await _listener.AcceptTcpClientAsync();
            // Read the request first: closing a socket with unread data resets the connection, and the answer may be
            // lost.
            _ = await client.GetStream().ReadAtLeastAsync(new byte[4096], minimumBytes: 1);
            await client.GetStream().WriteAsync(answer);
        }
    }
}
