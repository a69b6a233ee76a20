using System.Net;
using Dpwa.Cli.Run.Machine;
using Dpwa.Rpc;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Exchange;

/// <summary>A cluster of <see cref="DpwaConnection"/>s over a network, in real time.</summary>
internal sealed class RealCluster : ITestCluster
{
    private readonly Func<string, DpwaOptions, INetwork> _network;
    private readonly DpwaOptions _options;
    private readonly SkippingTime _time = new();
    private readonly DpwaNode[] _addresses;
    private readonly DpwaConnection?[] _nodes;
    private readonly ChaosNetwork[] _chaos;
    private readonly float[][] _values;
    private readonly List<Task> _ending = [];

    /// <param name="nodes">The number of nodes.</param>
    /// <param name="options">The configuration of all nodes.</param>
    /// <param name="network">Returns the network for the node with this name.</param>
    /// <param name="host">The host name of all nodes.</param>
    /// <param name="length">The number of parameters of each node.</param>
    public RealCluster(int nodes, DpwaOptions options, Func<string, DpwaOptions, INetwork> network, string host, int length)
    {
        (_network, _options) = (network, options);

        // The ports are outside the dynamic range, so no outgoing connection can take that of a node that is down.
        int port = FreePorts.FindRange(IPAddress.Loopback, nodes, new Random());
        _addresses = [.. Enumerable.Range(0, nodes).Select(i => new DpwaNode($"w{i + 1}", host, port + i))];
        _nodes = new DpwaConnection?[nodes];
        _chaos = new ChaosNetwork[nodes];
        _values = [.. Enumerable.Range(0, nodes).Select(i => Enumerable.Repeat((float)i, length).ToArray())];
        for (int i = 0; i < nodes; i++)
            Start(i);
        for (int i = 0; i < nodes; i++)
            Introduce(i);
    }

    public float[] Values(int node) => _values[node];

    public void SetValues(int node, float[] values) => values.CopyTo(_values[node], 0);

    public void Send(int node, double loss = 1) => _nodes[node]!.UpdateSend(_values[node], loss);

    public Task<UpdateResult> Wait(int node, double loss = 1) => Task.Run(() => _nodes[node]!.UpdateWait(_values[node], loss));

    public double Clock(int node) => _nodes[node]!.Clock;

    public IReadOnlyList<PeerStatus> Peers(int node) => _nodes[node]!.Peers;

    public void Kill(int node)
    {
        _chaos[node].Cut();
        _ending.Add(_nodes[node]!.DisposeAsync().AsTask());
        _nodes[node] = null;
    }

    public async Task Restart(int node)
    {
        // The system closes the port of a killed process before another can start. Here, that takes a moment.
        await Task.WhenAll(_ending);
        Start(node);
        Introduce(node);
    }

    public void Freeze(int node) => _chaos[node].Freeze();

    public void Thaw(int node) => _chaos[node].Thaw();

    public async Task Leave(int node)
    {
        string name = _addresses[node].Name;
        DpwaConnection leaving = _nodes[node]!;
        _nodes[node] = null;
        await leaving.DisposeAsync();
        foreach (DpwaConnection other in _nodes.OfType<DpwaConnection>())
            await Eventually.Is(() => other.Peers.Single(p => p.Name == name).State == PeerState.Left, "the goodbye is heard");
    }

    public void Pass(TimeSpan time) => _time.Skip(time);

    public Task NothingIsLeased() => Eventually.NothingIsLeased([.. _nodes.OfType<DpwaConnection>()]);

    public async ValueTask DisposeAsync()
    {
        foreach (ChaosNetwork chaos in _chaos)
            chaos.Thaw();
        await Task.WhenAll(_ending);
        await Task.WhenAll(_nodes.OfType<DpwaConnection>().Select(n => n.DisposeAsync().AsTask()));
    }

    private void Start(int node)
    {
        _chaos[node] = new ChaosNetwork(_network(_addresses[node].Name, _options with { TimeProvider = _time }));
        DpwaOptions options = _options with { Nodes = [_addresses[node]], TimeProvider = _time };
        _nodes[node] = new(_addresses[node].Name, options, parameters: null, _chaos[node]);
    }

    private void Introduce(int node)
    {
        for (int other = 0; other < _nodes.Length; other++)
        {
            if (other != node)
                _nodes[node]!.AddPeer(_addresses[other]);
        }
    }
}
