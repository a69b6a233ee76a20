using Dpwa.Monitoring;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>
/// A worker in the simulator, with a scripted peer and, later, a good one. The worker's model is filled with 1, the good peer's with 3.
/// </summary>
internal sealed class LyingPeerFixture : IDisposable
{
    private static readonly WorkerAddress Self = new("w1", "virtual", 1), Liar = new(HostilePeer.Name, "virtual", 2);
    private static readonly WorkerAddress Good = new("good", "virtual", 3);

    private readonly DpwaOptions _options;
    private readonly VirtualCluster _cluster;

    /// <param name="options">The method, and what else the test needs.</param>
    /// <param name="script">The behavior of the peer on each connection that the worker opens.</param>
    public LyingPeerFixture(DpwaOptions options, Func<ScriptedConnection, Task> script)
    {
        _options = options with
        {
            Workers = [Self, Liar, Good],
            Timeout = TimeSpan.FromSeconds(1),
            Bootstrap = BootstrapSource.None,

            // After a timeout, the worker would try quantized differences, and the mean would not be exact.
        };
        _cluster = new VirtualCluster(_options, seed: 1);
        Worker = _cluster.Connect(0, options: _options with { Workers = [Self, Liar], LoggerFactory = Logs });
        Impersonate(1, script);
    }

    public RecordingLogs Logs { get; } = new();

    public DpwaConnection Worker { get; }

    public float[] Values { get; } = [.. Enumerable.Repeat(1f, Answers.Length)];

    public PeerStatus Evil => Worker.Peers.Single(peer => peer.Name == HostilePeer.Name);

    public TimeSpan Now => _cluster.Now;

    /// <summary>Starts an exchange, and returns its result.</summary>
    public UpdateResult Step() => Step(Worker, Values);

    public void Run(TimeSpan time) => _cluster.Run(time);

    /// <summary>Lets a script take the place of the good peer.</summary>
    public void AddPeer(Func<ScriptedConnection, Task> script)
    {
        Impersonate(2, script);
        Worker.AddPeer(Good);
    }

    /// <summary>Lets the scripted peer open a connection to a worker that has published, and runs until all timeouts have passed.</summary>
    public void Attack(Func<ScriptedConnection, Task> script)
    {
        Worker.RemovePeer(Liar.Name);
        Assert.Equal(UpdateOutcome.NoPeer, Step().Outcome);
        Worker.AddPeer(Liar);
        VirtualHost host = _cluster.Host(1)!;
        host.Run(async () => await new ScriptedConnection(await host.ConnectAsync(Self), _cluster).RunAsync(script));
        Run(TimeSpan.FromSeconds(3));
    }

    /// <summary>
    /// Runs an exchange that must fail because of the scripted peer. The parameters must not change, the failure must be counted and
    /// logged only once, and the worker must go on with others. Returns how long the exchange took.
    /// </summary>
    public TimeSpan Fails(UpdateOutcome outcome, FailureKind kind, string text = "")
    {
        TimeSpan start = Now;
        UpdateResult result = Step();
        TimeSpan duration = Now - start;
        Assert.True(outcome == result.Outcome, $"{result.Outcome}: {result.Reason}");
        Assert.All(Values, value => Assert.Equal(1, value));
        Assert.Equal((HostilePeer.Name, 0d), (result.Peer, result.Factor));
        Assert.Equal((1L, 0L), (Evil.Failures, Evil.Exchanges));
        Assert.StartsWith(Evil.LastError!, result.Reason, StringComparison.Ordinal);

        // A second failure after the back-off is counted, but not logged again.
        EndBackOff();
        Step();
        Assert.Equal(2, Evil.Failures);
        LogEntry line = Assert.Single(Logs.Of(nameof(LogMessages.PeerFailed)));
        Assert.Equal((HostilePeer.Name, $"{kind}"), (line["Peer"], line["Kind"]));
        Assert.Contains(text, line["Text"], StringComparison.Ordinal);
        GoesOn();
        return duration;
    }

    public void EndBackOff()
    {
        while (Evil.State == PeerState.BackingOff)
            Run(TimeSpan.FromMilliseconds(100));
    }

    /// <summary>Checks that the worker averages with a good peer, that its model was unharmed, and that no snapshot stays leased.</summary>
    public void GoesOn()
    {
        float[] theirs = [.. Enumerable.Repeat(3f, Answers.Length)];
        using DpwaConnection good = _cluster.Connect(2, options: _options with { Workers = [Good] });
        Step(good, theirs);
        good.AddPeer(Self);
        Worker.AddPeer(Good);
        Worker.RemovePeer(Liar.Name);

        UpdateResult result = Step();
        Assert.True((UpdateOutcome.Averaged, Good.Name) == (result.Outcome, result.Peer), result.Reason);
        Assert.All(Values, value => Assert.Equal(2, value));
        Run(TimeSpan.FromSeconds(1));
        Assert.False(Inside.HoldsLeases(Worker));
    }

    public void Dispose() => Worker.Dispose();

    private void Impersonate(int index, Func<ScriptedConnection, Task> script)
    {
        // Only the machine of this worker is needed. The script answers in its place.
        _cluster.Connect(index, options: _options with { Workers = [_options.Workers[index]] });
        _cluster.Host(index)!.Accept = duplex => new ScriptedConnection(duplex, _cluster).RunAsync(script);
    }

    private UpdateResult Step(DpwaConnection worker, float[] values)
    {
        worker.UpdateSend(values, 1);
        UpdateResult result;
        while ((result = worker.UpdateWait(values, 1)).Outcome == UpdateOutcome.InProgress)
            Run(TimeSpan.FromMilliseconds(10));
        return result;
    }
}
