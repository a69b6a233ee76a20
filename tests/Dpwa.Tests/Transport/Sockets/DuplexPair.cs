using System.Net;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Both ends of a connection. The thread model applies to the server, which has accepted it.</summary>
internal sealed class DuplexPair : IAsyncDisposable
{
    private static readonly DpwaOptions Options = new() { Timeout = TimeSpan.FromSeconds(20) };

    private DuplexPair(SocketHost host, IDuplex client, IDuplex server) => (Host, Client, Server) = (host, client, server);

    public SocketHost Host { get; }

    public IDuplex Client { get; }

    public IDuplex Server { get; }

    public static async Task<DuplexPair> Open(bool encrypts, string address = "127.0.0.1", ThreadModel threads = ThreadModel.Dedicated)
    {
        WorkerIdentity? identity = encrypts ? Identities.Member("server") : null;
        var host = new SocketHost(Options, identity, threads);
        var accepted = new TaskCompletionSource<IDuplex>(TaskCreationOptions.RunContinuationsAsynchronously);
        IReadOnlyList<EndPoint> there = host.Listen(new WorkerAddress("server", address, 0), async duplex =>
        {
            // The handshake takes place on the first call.
            await duplex.WhenReadableAsync();
            await duplex.MoveAsync(default, new byte[1]);
            accepted.SetResult(duplex);
        });
        IDuplex client = await OnAThread(
            async () => await host.ConnectAsync(new WorkerAddress("server", address, DuplexPair.PortOf(there[0]))));
        client.Post([1]);
        return new(host, client, await accepted.Task);
    }

    public static int PortOf(EndPoint endPoint) => ((IPEndPoint)endPoint).Port;

    /// <summary>Runs work on a thread of its own, because connections block it.</summary>
    public static Task<T> OnAThread<T>(Func<Task<T>> work) =>
        Task.Factory.StartNew(
            () => work().GetAwaiter().GetResult(), CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    public ValueTask DisposeAsync()
    {
        Client.Dispose();
        Server.Dispose();
        return Host.DisposeAsync();
    }
}
