using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hostile;

/// <summary>
/// A node under test with a hostile peer and, later, a good one. The node's model is filled with 1, the good peer's
/// with 3.
/// </summary>
internal sealed class HostileScene : IAsyncDisposable
{
    public const int Length = 100;

    private static readonly float[] Expected = Enumerable.Repeat(1f, Length).ToArray();
    private readonly HostilePeer? _evil;
    private readonly SkippingTime _time = new();
    private DpwaConnection? _good;

    public HostileScene(HostilePeer? evil, Func<DpwaOptions, DpwaOptions>? change = null)
    {
        _evil = evil;
        Options = new DpwaOptions
        {
            Method = "dpwa",
            Nodes = [new DpwaNode("w1", "127.0.0.1", 0)],
            Timeout = TimeSpan.FromSeconds(20),
            LoggerFactory = Logs,
            Seed = 1,
            TimeProvider = _time,

            // On a busy machine, one of the two may have taken many steps before they meet.
            Bootstrap = BootstrapSource.None,
            Transport = TransportChoice.Tcp,
        };
        Options = change?.Invoke(Options) ?? Options;
        Node = new DpwaConnection("w1", Options);
        if (evil is not null)
            Node.AddPeer(evil.Node);
    }

    /// <summary>
    /// Sets a timeout of one second, for tests in which something must time out. It cannot be much shorter, because
    /// connecting alone may take some tenths of a second on a busy machine.
    /// </summary>
    public static DpwaOptions Impatient(DpwaOptions options) => options with { Timeout = TimeSpan.FromSeconds(1) };

    public RecordingLogs Logs { get; } = new();

    public DpwaOptions Options { get; }

    public DpwaConnection Node { get; }

    public float[] Values { get; } = [.. Expected];

    public PeerStatus Evil => Node.Peers.Single(p => p.Name == HostilePeer.Name);

    public int Port => Pair.PortOf(Node.ListenEndPoint);

    /// <summary>Creates a scene whose node has published and has no peers.</summary>
    public static async Task<HostileScene> Published(float[]? values = null, Func<DpwaOptions, DpwaOptions>? change = null)
    {
        var scene = new HostileScene(evil: null, change);
        scene.Node.UpdateSend(values ?? scene.Values, 1);
        Assert.Equal(UpdateOutcome.NoPeer, (await Task.Run(() => scene.Node.UpdateWait(values ?? scene.Values, 1))).Outcome);
        return scene;
    }

    public Task<UpdateResult> Step() => Step(Node, Values);

    /// <summary>
    /// Runs a step that must fail because of the hostile peer. The parameters must not change, the failure must be
    /// counted and logged only once, and the node must keep working with others.
    /// </summary>
    public async Task IsRejected(UpdateOutcome outcome, string kind, string? text = null)
    {
        UpdateResult result = await Step();
        Assert.True(outcome == result.Outcome, $"{result.Outcome}: {result.Reason}");
        Assert.Equal(Expected, Values);
        Assert.Equal((HostilePeer.Name, 0d), (result.Peer, result.Factor));
        Assert.Equal((1L, 0L), (Evil.Failures, Evil.Exchanges));
        Assert.StartsWith(Evil.LastError!, result.Reason, StringComparison.Ordinal);
        await Logs.Logged(10);
        string line = Assert.Single(Logs.Of(10));
        Assert.StartsWith($"{HostilePeer.Name} failed ({kind})", line, StringComparison.Ordinal);
        if (text is not null)
            Assert.Contains(text, line, StringComparison.Ordinal);

        await GoesOn();

        // A second failure after the back-off is counted, but not logged again.
        Node.RemovePeer("good");
        EndBackOff();
        await Step();
        await Eventually.Is(() => Evil.Failures >= 2, "it has failed again, perhaps in the background");
        Assert.Single(Logs.Of(10), l => l.StartsWith(HostilePeer.Name, StringComparison.Ordinal));
    }

    /// <summary>Advances the clock to the end of the back-off.</summary>
    public void EndBackOff()
    {
        while (Evil.State == PeerState.BackingOff)
            _time.Skip(TimeSpan.FromMilliseconds(100));
        Assert.Equal(PeerState.Available, Evil.State);
    }

    public void Skip(TimeSpan time) => _time.Skip(time);

    /// <summary>
    /// Checks that the node and a good peer can average with each other, that no snapshot stays leased, and that no
    /// internal error was logged.
    /// </summary>
    public async Task GoesOn()
    {
        float[] theirs = Enumerable.Repeat(3f, Length).ToArray();
        _good ??= new DpwaConnection(
            "good",
            Options with
            {
                Nodes = [new DpwaNode("good", "127.0.0.1", 0)],
                LoggerFactory = new RecordingLogs(),
                Timeout = TimeSpan.FromSeconds(20),
            });
        _good.AddPeer(new DpwaNode("w1", "127.0.0.1", Port));
        await AveragesWith("w1", _good, theirs);

        Node.AddPeer(new DpwaNode("good", "127.0.0.1", Pair.PortOf(_good.ListenEndPoint)));
        await AveragesWith("good", Node, Values);
        await Eventually.NothingIsLeased(Node, _good);
        Assert.Empty(Logs.Of(90));
    }

    public async ValueTask DisposeAsync()
    {
        if (_good is not null)
            await _good.DisposeAsync();
        await Node.DisposeAsync();
        if (_evil is not null)
            await _evil.DisposeAsync();
    }

    private static async Task<UpdateResult> Step(DpwaConnection node, float[] values)
    {
        node.UpdateSend(values, 1);
        return await Task.Run(() => node.UpdateWait(values, 1));
    }

    /// <summary>Runs steps until one averages. With short timeouts, a step may fail on a busy machine.</summary>
    private static async Task AveragesWith(string peer, DpwaConnection node, float[] values)
    {
        UpdateResult result;
        do
            result = await Step(node, values);
        while (result.Outcome != UpdateOutcome.Averaged && !TestContext.Current.CancellationToken.IsCancellationRequested);
        Assert.True((UpdateOutcome.Averaged, peer) == (result.Outcome, result.Peer), result.Reason);
        Assert.Equal(Enumerable.Repeat(2f, Length), values);
    }
}
