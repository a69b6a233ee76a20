using System.Net.Sockets;
using Dpwa.Hosting;
using Dpwa.Transport;

namespace Dpwa.Cli.Watch;

/// <summary>Queries one worker repeatedly and keeps its last answer.</summary>
internal sealed class WatchedWorker(WorkerAddress worker, IWorkerQuery query, TimeProvider time) : IDisposable
{
    private readonly Rates _rates = new();
    private readonly long _start = time.GetTimestamp();
    private Task? _asking;
    private WorkerView? _last;

    /// <summary>The peer through which the worker has answered last; null if it is asked directly.</summary>
    private (string Peer, IWorkerQuery Query)? _route;

    /// <summary>Queries the worker once. Network failures are part of the returned view.</summary>
    public async Task<WorkerView> AskAsync(bool withSketch, TimeSpan timeout, CancellationToken ct)
    {
        using var late = new CancellationTokenSource(timeout, time);
        using var either = CancellationTokenSource.CreateLinkedTokenSource(late.Token, ct);
        DateTimeOffset asked = time.GetUtcNow();
        long start = time.GetTimestamp();
        try
        {
            // A query that timed out may still be running, because resolving a host name cannot be cancelled, for
            // example.
            if (_asking is { IsCompleted: false })
                await _asking.WaitAsync(either.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            either.Token.ThrowIfCancellationRequested();
            Task<WorkerStatus> asking = (_route?.Query ?? query).AskAsync(withSketch, either.Token);
            _asking = asking;
            return Answered(await asking.WaitAsync(either.Token), asked, time.GetElapsedTime(start));
        }
        catch (Exception e) when (e is TransportException or OperationCanceledException)
        {
            ct.ThrowIfCancellationRequested();
            // This side closed the connection because there was no answer.
            Failure failure = late.IsCancellationRequested
                ? new(FailureKind.TimedOut, $"{worker} did not respond within {timeout.TotalSeconds:0.###} s")
                : ((TransportException)e).Failure;
            bool isAbsent = !worker.HasAddress || e.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionRefused };
            if (_route is { } route)
            {
                failure = new(FailureKind.TimedOut, $"{worker} no longer responds through {route.Peer}");
                isAbsent = false;
            }

            Route(null);
            return Failed(failure) with { IsAbsent = isAbsent };
        }
    }

    /// <summary>Asks the worker through a peer from now on, if that works. Returns whether it does.</summary>
    public async Task<bool> TryRouteAsync(string peer, Func<IWorkerQuery> through, TimeSpan timeout, CancellationToken ct)
    {
        // A query returns each exchange only once, so the test needs one of its own.
        using var test = new WatchedWorker(worker, through(), time);
        if (await test.AskAsync(withSketch: false, timeout, ct) is { Status: null }) return false;
        Route((peer, through()));
        return true;
    }

    /// <summary>
    /// Marks the worker as shut down because its peers say so. This is remembered, because the peers may shut down too.
    /// </summary>
    public WorkerView HasLeft()
    {
        if (_last!.State is not WatchState.Left) _last = _last with { State = WatchState.Left, Since = time.GetUtcNow() };
        return _last;
    }

    public void Dispose()
    {
        // A query that is still running fails now, and its exception does not matter.
        _ = _asking?.ContinueWith(
            static asking => asking.Exception, CancellationToken.None, TaskContinuationOptions.OnlyOnFaulted, TaskScheduler.Default);
        query.Dispose();
        Route(null);
    }

    private void Route((string, IWorkerQuery)? route)
    {
        _route?.Query.Dispose();
        _route = route;
    }

    private WorkerView Answered(WorkerStatus status, DateTimeOffset asked, TimeSpan roundTrip)
    {
        DateTimeOffset now = time.GetUtcNow();
        WorkerView? ofSameProcess = _last?.Status?.Incarnation == status.Incarnation ? _last : null;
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
        _last = _rates.Apply(view, time.GetElapsedTime(_start));
        return _last;
    }

    private WorkerView Failed(Failure failure)
    {
        WatchState state = StateAfter(failure);
        DateTimeOffset since = _last?.State == state ? _last.Since : time.GetUtcNow();
        _last = new(worker, state, since)
        {
            Status = _last?.Status,
            AnsweredAt = _last?.AnsweredAt,
            LastFailure = _last?.LastFailure,
            RoundTrip = _last?.RoundTrip,
            ClockOffset = _last?.ClockOffset,
            Failure = failure,
        };
        return _last;
    }

    private WatchState StateAfter(Failure failure)
    {
        if (failure.Kind is FailureKind.Leaving) return WatchState.Left;

        // A worker that has shut down stays in that state while nothing listens at its address.
        if (_last is { State: WatchState.Left } && failure.IsAway) return WatchState.Left;
        return _last?.Status is null ? WatchState.Waiting : WatchState.NotAnswering;
    }
}
