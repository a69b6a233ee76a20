using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hostile;

/// <summary>
/// A worker with the original's pull, whose <c>UpdateWait</c> waits for a scripted peer on a real socket. Its model is filled with 1.
/// </summary>
internal sealed class HostileScene : IAsyncDisposable
{
    public const int Length = Answers.Length;

    private static readonly float[] Expected = Enumerable.Repeat(1f, Length).ToArray();
    private readonly HostilePeer? _evil;
    private readonly SkippingTime _time = new();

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

    /// <summary>Advances the clock to the end of the back-off.</summary>
    public void EndBackOff()
    {
        while (Evil.State == PeerState.BackingOff)
            _time.Skip(TimeSpan.FromMilliseconds(100));
        Assert.Equal(PeerState.Available, Evil.State);
    }

    public void Skip(TimeSpan time) => _time.Skip(time);

    public async ValueTask DisposeAsync()
    {
        await Node.DisposeAsync();
        if (_evil is not null)
            await _evil.DisposeAsync();
    }

    private static async Task<UpdateResult> Step(DpwaConnection node, float[] values)
    {
        node.UpdateSend(values, 1);
        return await Task.Run(() => node.UpdateWait(values, 1));
    }
}
