using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Security;

/// <summary>A worker that has published its parameters, with the identity that the test chooses, or none.</summary>
internal sealed class TlsWorker : IAsyncDisposable
{
    private readonly float[] _values;

    public TlsWorker(string name, WorkerIdentity? identity, float value, Func<DpwaOptions, DpwaOptions>? change = null, int length = 100)
    {
        Name = name;
        _values = [.. Enumerable.Repeat(value, length)];
        var options = new DpwaOptions
        {
            Workers = [new WorkerAddress(name, "127.0.0.1", 0)],
            Seed = 1,
            TimeProvider = Time,
            Bootstrap = BootstrapSource.None,
            Method = "ad-psgd",
            Transport = TransportChoice.Tcp,
            LoggerFactory = Logs,
        };
        options = change?.Invoke(options) ?? options;
        Node = new DpwaConnection(new Worker(name, options, new SocketHost(options, identity)), parameters: null);
        Node.UpdateSend(_values, 1);
        Node.UpdateWait(_values, 1);
    }

    public string Name { get; }

    public ManualTime Time { get; } = new();

    public RecordingLogs Logs { get; } = new();

    public DpwaConnection Node { get; }

    public WorkerAddress Address => new(Name, "127.0.0.1", Pair.PortOf(Node.ListenEndPoint));

    public float Value => _values[0];

    /// <summary>Offers an exchange to whatever listens at an address.</summary>
    public Task<UpdateResult> Step(WorkerAddress peer)
    {
        Node.AddPeer(peer);
        return Exchanges.NextAsync(Node, _values);
    }

    /// <summary>Offers an exchange to a worker that knows this one, directly or through a tap.</summary>
    public Task<UpdateResult> Step(TlsWorker peer, Tap? through = null)
    {
        peer.Node.AddPeer(Address);
        return Step(through is null ? peer.Address : peer.Address with { Port = through.Port });
    }

    /// <summary>Ends the back-off, and offers exchanges until the worker, which may still be busy with the last one, takes part.</summary>
    public Task AveragesAgainWith(TlsWorker peer)
    {
        Time.Skip(TimeSpan.FromMinutes(1));
        Node.AddPeer(peer.Address);
        return Exchanges.UntilAveragedAsync(Node, _values);
    }

    /// <summary>Waits for the log entry about the peer that this worker asked, and returns it.</summary>
    public async Task<LogEntry> OfPeer()
    {
        await Logs.Logged(nameof(LogMessages.PeerFailed));
        return Assert.Single(Logs.Of(nameof(LogMessages.PeerFailed)));
    }

    /// <summary>Waits for the log entry about a client that connected, and returns its details.</summary>
    public async Task<string> OfClient()
    {
        await Logs.Logged(nameof(LogMessages.ClientRejected));
        return Assert.Single(Logs.Of(nameof(LogMessages.ClientRejected)))["Text"];
    }

    public ValueTask DisposeAsync() => Node.DisposeAsync();
}
