using System.Net.Sockets;
using Dpwa.Hosting;
using Dpwa.Transport;

namespace Dpwa.Cli.Watch;

/// <summary>Queries one worker repeatedly and keeps its last answer.</summary>
/// <remarks>
/// <see cref="ClusterWatch"/> has one for each worker, and awaits each call before it makes the next. The last answer tells
/// a worker that has stopped responding from one that has never started. A route is a peer that fetches the status of a
/// worker that this machine cannot reach. It is used until a query through it fails.
/// </remarks>
internal sealed class WatchedWorker(WorkerAddress worker, IWorkerQuery query, TimeProvider time) : IDisposable
{
    private readonly Rates _rates = new();
    private readonly long _start = time.GetTimestamp();
    private Task? _lastQuery;
    private WorkerView? _lastView;

    /// <summary>The peer through which the worker has answered last; null if it is asked directly.</summary>
    private (string Peer, IWorkerQuery Query)? _route;

    /// <summary>Queries the worker once. Network failures are part of the returned view.</summary>
    public async Task<WorkerView> AskAsync(bool withSketch, TimeSpan timeout, CancellationToken ct)
    {
        using var deadline = new CancellationTokenSource(timeout, time);
        using var linked = CancellationTokenSource.CreateLinkedTokenSource(deadline.Token, ct);
        DateTimeOffset asked = time.GetUtcNow();
        long start = time.GetTimestamp();
        try
        {
            // A query that timed out may still be running, because resolving a host name cannot be cancelled, for
            // example.
            if (_lastQuery is { IsCompleted: false })
                await _lastQuery.WaitAsync(linked.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            linked.Token.ThrowIfCancellationRequested();
            Task<WorkerStatus> asking = (_route?.Query ?? query).AskAsync(withSketch, linked.Token);
            _lastQuery = asking;
            WorkerStatus status = await asking.WaitAsync(linked.Token);
            return RecordAnswer(status, asked, roundTrip: time.GetElapsedTime(start));
        }
        catch (Exception e) when (e is TransportException or OperationCanceledException)
        {
            ct.ThrowIfCancellationRequested();
            // At the deadline, this side closes the connection, so report the timeout instead of the error that this causes.
            Failure failure = deadline.IsCancellationRequested
                ? new Failure(FailureKind.TimedOut, $"{worker} did not respond within {timeout.TotalSeconds:0.###} s")
                : ((TransportException)e).Failure;
            bool isAbsent = !worker.HasAddress || e.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionRefused };
            if (_route is { } route)
            {
                failure = new Failure(FailureKind.TimedOut, $"{worker} no longer responds through {route.Peer}");
                isAbsent = false;
            }

            ReplaceRoute(null);
            return RecordFailure(failure) with { IsAbsent = isAbsent };
        }
    }

    /// <summary>Asks the worker through a peer from now on, if that works. Returns whether it does.</summary>
    public async Task<bool> TryRouteAsync(string peer, Func<IWorkerQuery> through, TimeSpan timeout, CancellationToken ct)
    {
        // A query returns each exchange only once, so the test needs one of its own.
        using var test = new WatchedWorker(worker, through(), time);
        if (await test.AskAsync(withSketch: false, timeout, ct) is { Status: null }) return false;
        ReplaceRoute((peer, through()));
        return true;
    }

    /// <summary>
    /// Marks the worker as shut down because its peers say so. This is remembered, because the peers may shut down too.
    /// </summary>
    public WorkerView HasLeft()
    {
        if (_lastView!.State is not WatchState.Left) _lastView = _lastView with { State = WatchState.Left, Since = time.GetUtcNow() };
        return _lastView;
    }

    public void Dispose()
    {
        // A query that is still running fails now, and its exception does not matter.
        _ = _lastQuery?.ContinueWith(
            static asking => asking.Exception, CancellationToken.None, TaskContinuationOptions.OnlyOnFaulted, TaskScheduler.Default);
        query.Dispose();
        ReplaceRoute(null);
    }

    private void ReplaceRoute((string, IWorkerQuery)? route)
    {
        _route?.Query.Dispose();
        _route = route;
    }

    private WorkerView RecordAnswer(WorkerStatus status, DateTimeOffset asked, TimeSpan roundTrip)
    {
        DateTimeOffset now = time.GetUtcNow();
        WorkerView? ofSameProcess = _lastView?.Status?.Incarnation == status.Incarnation ? _lastView : null;
        DateTimeOffset since = ofSameProcess is { State: WatchState.Running } ? ofSameProcess.Since : now;
        IEnumerable<ExchangeRecord?> failures =
            status.Exchanges.Where(exchange => exchange.Outcome.IsFailure()).Select(exchange => (ExchangeRecord?)exchange);
        var view = new WorkerView(worker, WatchState.Running, since)
        {
            Status = status,
            AnsweredAt = now,
            Through = _route?.Peer,
            News = status.Exchanges,
            LastFailure = failures.LastOrDefault() ?? ofSameProcess?.LastFailure,
            RoundTrip = roundTrip,
            ClockOffset = status.Now - (asked + roundTrip / 2),
        };
        _lastView = _rates.Apply(view, time.GetElapsedTime(_start));
        return _lastView;
    }

    private WorkerView RecordFailure(Failure failure)
    {
        WatchState state = StateAfter(failure);
        DateTimeOffset since = _lastView?.State == state ? _lastView.Since : time.GetUtcNow();
        _lastView = new WorkerView(worker, state, since)
        {
            Status = _lastView?.Status,
            AnsweredAt = _lastView?.AnsweredAt,
            LastFailure = _lastView?.LastFailure,
            RoundTrip = _lastView?.RoundTrip,
            ClockOffset = _lastView?.ClockOffset,
            Failure = failure,
        };
        return _lastView;
    }

    private WatchState StateAfter(Failure failure)
    {
        if (failure.Kind is FailureKind.Leaving) return WatchState.Left;

        // A worker that has shut down stays in that state while nothing listens at its address.
        if (_lastView is { State: WatchState.Left } && failure.IsAway) return WatchState.Left;
        return _lastView?.Status is null ? WatchState.Waiting : WatchState.NotAnswering;
    }
}
