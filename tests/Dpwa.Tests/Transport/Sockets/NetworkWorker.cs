using Dpwa.Hosting;
using Dpwa.Methods.AdPsgd;
using Dpwa.Peers;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>A worker on a real network, with a model whose values are all the same.</summary>
internal sealed class NetworkWorker : IAsyncDisposable
{
    private static readonly ParameterLayout Layout = ParameterLayout.Flat(300_000);

    private readonly SocketHost _host;
    private readonly VirtualModel _model = new(Layout);
    private readonly WorkerParts _worker;
    private readonly BoundParts _parts;
    private readonly StepCoordinator _trainer;
    private int _exchanges;

    /// <param name="name">The name.</param>
    /// <param name="encrypts">Whether it uses TLS.</param>
    /// <param name="value">Each parameter of its model.</param>
    /// <param name="peers">The others, where it can reach them.</param>
    public NetworkWorker(string name, bool encrypts, float value, params WorkerAddress[] peers)
        : this("ad-psgd", name, encrypts, value, peers)
    {
    }

    public NetworkWorker(string method, string name, bool encrypts, float value, WorkerAddress[] peers)
    {
        var self = new WorkerAddress(name, "127.0.0.1", 0);
        DpwaOptions options = GossipMethods.Options(method) with
        {
            Workers = [self, .. peers],
            Timeout = TimeSpan.FromSeconds(20),
            Bootstrap = BootstrapSource.None,
            FetchProbability = 1,
        };
        WorkerIdentity? identity = encrypts ? Identities.Member(name) : null;
        _host = new SocketHost(options, identity);
        var endpoint = new RpcEndpoint(
            self, options, new PeerList(options.Workers), new Random(1), NameHash.Of(name), _host, new(new RecordingLogs()));
        _worker = new(endpoint, new(), new ThreadWaiter());
        _parts = _worker.Bind(_model, memory: null);
        _trainer = new TrainerWiring(_worker).CreateSteps();
        if (_parts.Method is AdPsgdMethod)
            _parts.Parts.Replica.Committing = (_, _, _, _) => Interlocked.Increment(ref _exchanges);
        _model.Values().Fill(value);
        Node = self with { Port = DuplexPair.PortOf(_host.Listen(self, endpoint.Connections.AcceptedAsync)[0]) };
    }

    public WorkerAddress Node { get; }

    /// <summary>Held while the worker averages.</summary>
    public Lock Writer => Inside.WriterOf(_parts.Parts.Replica);

    public int Exchanges => Volatile.Read(ref _exchanges);

    /// <summary>The value of each parameter, which must all be the same.</summary>
    public float Value
    {
        get
        {
            Share();
            float value = _model.Values()[0];
            Assert.Equal(-1, _model.Values().IndexOfAnyExcept(value));
            return value;
        }
    }

    public void Step()
    {
        Share();
        _trainer.BeginStep(loss: 1);
    }

    public async ValueTask DisposeAsync()
    {
        _worker.Close();
        await _host.DisposeAsync();
    }

    private void Share() => _parts.Parts.Live.Sync();
}
