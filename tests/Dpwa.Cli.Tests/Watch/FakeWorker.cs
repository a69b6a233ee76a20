using System.Net.Sockets;
using Dpwa.Cli.Watch;
using Dpwa.Hosting;
using Dpwa.Transport;
using Microsoft.Extensions.Time.Testing;

namespace Dpwa.Cli.Tests.Watch;

/// <summary>Some workers, w1 and so on, that give the answers that a test sets, and a watch that queries them.</summary>
internal sealed class FakeCluster : IDisposable
{
    private readonly ClusterWatch _watch;

    public FakeCluster(int workers)
    {
        Workers = [.. Enumerable.Range(1, workers).Select(i => new FakeWorker($"w{i}", Time))];
        _watch = new([.. Workers.Select(worker => worker.Endpoint)],
            worker => Workers.Single(fake => fake.Endpoint == worker), TimeSpan.FromSeconds(2), Time);
    }

    public FakeTimeProvider Time { get; } = new();

    public FakeWorker[] Workers { get; }

    public Task<ClusterView> AskAsync() => _watch.AskAsync(TestContext.Current.CancellationToken);

    public IAsyncEnumerable<ClusterView> WatchAsync(TimeSpan interval, CancellationToken ct) => _watch.WatchAsync(interval, ct);

    public void Dispose() => _watch.Dispose();
}

/// <summary>A worker that gives the answers that a test sets.</summary>
internal sealed class FakeWorker(string name, FakeTimeProvider time) : IWorkerQuery
{
    private long _exchanges, _told;

    public WorkerAddress Endpoint { get; } = new(name, "127.0.0.1", 24_000);

    /// <summary>The worker's current status; null if it is not running.</summary>
    public WorkerStatus? Status { get; set; } = Fresh(name, time);

    /// <summary>true if the worker answers the next request with a goodbye.</summary>
    public bool IsLeaving { get; set; }

    /// <summary>true if the worker accepts requests but does not answer them.</summary>
    public bool IsSuspended { get; set; }

    /// <summary>The time that an answer takes.</summary>
    public TimeSpan Takes { get; set; }

    /// <summary>How far the worker's clock is ahead.</summary>
    public TimeSpan Ahead { get; set; }

    public int Asked { get; private set; }

    public bool IsDisposed { get; private set; }

    public static WorkerStatus Fresh(string name, TimeProvider time, ulong incarnation = 1) =>
        new()
        {
            Name = name,
            Version = "1.0.0",
            Incarnation = incarnation,
            Process = 100,
            Started = time.GetUtcNow(),
            Now = time.GetUtcNow(),
            Fingerprint = 7,
        };

    public void Step(int steps = 1, long samples = 0, double? loss = null) =>
        Status = Status! with
        {
            Step = Status.Step + steps,
            Clock = Status.Clock + steps,
            Samples = samples > 0 ? (Status.Samples ?? 0) + samples : Status.Samples,
            Loss = loss ?? Status.Loss,
        };

    /// <summary>Adds a step with this outcome of its exchange.</summary>
    public void Exchange(string? peer, UpdateOutcome outcome = UpdateOutcome.Averaged, string? reason = null)
    {
        Step();
        var exchange = new ExchangeRecord(++_exchanges, time.GetUtcNow(), Status!.Step, outcome, peer, 0.5, 100, 0.01, reason);
        IEnumerable<long> outcomes = Enum.GetValues<UpdateOutcome>()
            .Select(which => Status.Outcomes.ElementAtOrDefault((int)which) + (which == outcome ? 1 : 0));
        Status = Status with { Exchanges = [.. Status.Exchanges, exchange], Outcomes = [.. outcomes] };
    }

    public void Knows(
        string name, double score, PeerState state = PeerState.Available, string? error = null, long received = 0, long failures = 0)
    {
        var peer = new PeerStatus(name, "127.0.0.1:24000", score, state, error, received, 0, 0, failures);
        Status = Status! with { Peers = [.. Status.Peers.Where(other => other.Name != name), peer] };
    }

    public Task<WorkerStatus> AskAsync(bool withSketch, CancellationToken ct = default)
    {
        Asked++;
        if (IsSuspended)
        {
            var never = new TaskCompletionSource<WorkerStatus>();
            ct.Register(() => never.TrySetException(new TransportException(new(FailureKind.Closed, "closed"))));
            return never.Task;
        }

        if (IsLeaving)
        {
            (Status, IsLeaving) = (null, false);
            return Task.FromException<WorkerStatus>(new TransportException(new(FailureKind.Leaving, $"{Endpoint} has shut down")));
        }

        if (Status is not { } status)
            return Task.FromException<WorkerStatus>(
                new TransportException(
                    new(FailureKind.Unreachable, $"{Endpoint} cannot be reached: connection refused"),
                    new SocketException((int)SocketError.ConnectionRefused)));
        DateTimeOffset now = time.GetUtcNow() + Takes / 2 + Ahead;
        time.Advance(Takes);
        status = status with
        {
            Now = now,
            Exchanges = [.. status.Exchanges.Where(exchange => exchange.Number > _told)],
            Sketch = withSketch ? status.Sketch : [],
        };
        _told = _exchanges;
        return Task.FromResult(status);
    }

    public void Dispose() => IsDisposed = true;
}
