using Dpwa.Monitoring;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>A worker with the default method on a real socket. Its model is filled with 1, and its clock stands still.</summary>
internal sealed class AttackedWorker : IAsyncDisposable
{
    private readonly DpwaOptions _options;
    private DpwaConnection? _good;

    public AttackedWorker(Func<DpwaOptions, DpwaOptions>? change = null)
    {
        _options = new DpwaOptions
        {
            Workers = [new WorkerAddress("w1", "127.0.0.1", 0)],
            Timeout = TimeSpan.FromSeconds(20),
            LoggerFactory = Logs,
            Seed = 1,
            TimeProvider = Time,
            Method = "ad-psgd",
            Transport = TransportChoice.Tcp,
            TrustedNetwork = true,

            // The number of steps before two workers meet depends on the machine, so it must not lead to a state transfer.
            Bootstrap = BootstrapSource.None,
        };
        _options = change?.Invoke(_options) ?? _options;
        Node = new DpwaConnection("w1", _options);
    }

    public RecordingLogs Logs { get; } = new();

    public ManualTime Time { get; } = new();

    public DpwaConnection Node { get; }

    public float[] Values { get; } = [.. Enumerable.Repeat(1f, Answers.Length)];

    public int Port => Pair.PortOf(Node.ListenEndPoint);

    /// <summary>Creates a worker that has published and has no peers.</summary>
    public static async Task<AttackedWorker> Published(float[]? values = null, Func<DpwaOptions, DpwaOptions>? change = null)
    {
        var worker = new AttackedWorker(change);
        Assert.Equal(UpdateOutcome.NoPeer, (await Exchanges.NextAsync(worker.Node, values ?? worker.Values)).Outcome);
        return worker;
    }

    /// <summary>Starts an exchange, and returns its result.</summary>
    public Task<UpdateResult> Step() => Exchanges.NextAsync(Node, Values);

    /// <summary>Waits for the only log entry about a client that misbehaves, checks its kind, and returns its details.</summary>
    public async Task<string> OfClient(FailureKind kind)
    {
        await Logs.Logged(nameof(LogMessages.ClientRejected));
        LogEntry entry = Assert.Single(Logs.Of(nameof(LogMessages.ClientRejected)));
        Assert.Equal($"{kind}", entry["Kind"]);
        return entry["Text"];
    }

    /// <summary>Checks that the worker averages with a good peer, leases no snapshot afterwards, and had no internal error.</summary>
    public async Task GoesOn()
    {
        await AveragesWithGoodPeer();
        await Eventually.NothingIsLeased(Node, _good!);
        Assert.Empty(Logs.Of(nameof(LogMessages.InternalError)));
    }

    /// <summary>Checks that the worker accepts an offer, and then makes one. The mean proves that its model was unharmed.</summary>
    public async Task AveragesWithGoodPeer()
    {
        float[] theirs = [.. Enumerable.Repeat(3f, Answers.Length)];
        _good = new DpwaConnection(
            "good",
            _options with
            {
                Workers = [new WorkerAddress("good", "127.0.0.1", 0), new WorkerAddress("w1", "127.0.0.1", Port)],
                LoggerFactory = new RecordingLogs(),
                TimeProvider = new ManualTime(),
            });
        Node.AddPeer(new WorkerAddress("good", "127.0.0.1", Pair.PortOf(_good.ListenEndPoint)));
        await Exchanges.UntilAveragedAsync(_good, theirs);
        await Eventually.Is(() => Node.UpdateWait(Values, 1).Outcome == UpdateOutcome.Averaged, "the worker has averaged too");
        Assert.All([.. Values, .. theirs], (float value) => Assert.Equal(2, value));
        await Exchanges.UntilAveragedAsync(Node, Values);
    }

    public async ValueTask DisposeAsync()
    {
        if (_good is not null)
            await _good.DisposeAsync();
        await Node.DisposeAsync();
    }
}
