using Dpwa.Peers;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>The time limits of a final merge. The worker's gate protects them.</summary>
internal sealed class MergeDeadlines
{
    /// <summary>The time after this worker's start during which its peers may still be starting.</summary>
    private static readonly TimeSpan TimeToStart = TimeSpan.FromSeconds(5);

    /// <summary>The same in a later training of the process: a peer may still save or evaluate the last model.</summary>
    private static readonly TimeSpan TimeBetweenTrainings = TimeSpan.FromMinutes(1);

    /// <summary>The minimum of <see cref="StallUnit"/>. News of progress needs some tenths of a second to cross the tree.</summary>
    private static readonly TimeSpan MinStallUnit = TimeSpan.FromSeconds(2);

    private readonly Worker _worker;

    /// <summary>The time that all transfers take one after the other, at the lowest rate that counts as progress.</summary>
    private readonly TimeSpan _slowestTransfers;
    private TimeSpan _progressedAt, _changedAt;
    private int _working;

    /// <param name="worker">This worker.</param>
    /// <param name="wait">How long it waits for workers that are still training.</param>
    public MergeDeadlines(Worker worker, TimeSpan wait)
    {
        (_worker, Began, TrainersUntil) = (worker, worker.Now, worker.Now + wait);
        TimeSpan slowest = Watchdog.SlowestTransfer(worker.Layout!.Range(withOptimizerState: false).Length, worker.Options);
        _slowestTransfers = 2 * worker.Peers.Count * slowest;
        End = TrainersUntil + 2 * (_slowestTransfers + worker.Deadline) + (int.Log2(worker.Peers.MemberCount) + 4) * 2 * StallUnit;
    }

    public TimeSpan Began { get; }

    /// <summary>The end of the wait for workers that are still training.</summary>
    public TimeSpan TrainersUntil { get; private set; }

    /// <summary>The end of the merge, whatever peers say or do.</summary>
    public TimeSpan End { get; }

    /// <summary>The time since any worker has made progress, as far as this one knows.</summary>
    public TimeSpan SinceProgress => _working > 0 ? TimeSpan.Zero : _worker.Now - _progressedAt;

    /// <summary>The time for which the merge has stood still, although nobody waits for a training any more.</summary>
    public TimeSpan Stall => TimeSpan.FromTicks(
        Math.Min(SinceProgress.Ticks, _worker.Now.Ticks - Math.Max(_changedAt.Ticks, TrainersUntil.Ticks)));

    /// <summary>The shortest stall after which this worker gives up on a peer.</summary>
    public TimeSpan StallUnit => 2 * _worker.Options.Timeout > MinStallUnit ? 2 * _worker.Options.Timeout : MinStallUnit;

    /// <summary>Limits the remaining wait for workers that are still training. Returns by how much it has become shorter.</summary>
    public TimeSpan WaitAtMost(TimeSpan time)
    {
        TimeSpan before = TrainersUntil;
        TrainersUntil = _worker.Now + time < before ? _worker.Now + time : before;
        return before - TrainersUntil;
    }

    /// <summary>Notes that this worker's state has changed.</summary>
    public void Changed() => _changedAt = _worker.Now;

    /// <summary>Notes progress at a time, which peers then hear of too. The caller need not hold the gate.</summary>
    public void Progressed(TimeSpan time)
    {
        lock (_worker.Gate)
            _progressedAt = time > _progressedAt && IsCredible(time) ? time : _progressedAt;
    }

    /// <inheritdoc cref="Progressed(TimeSpan)"/>
    public void Progressed() => Progressed(_worker.Now);

    /// <summary>Counts all the time as progress until the result is disposed, because this worker fetches or averages.</summary>
    public IDisposable Work()
    {
        Interlocked.Increment(ref _working);
        return new Working(this);
    }

    /// <summary>
    /// Whether a peer that does not answer may still come. In a run of seconds, one worker may finish before another has started. And
    /// a worker to which nobody can connect opens a connection itself, once it has noticed that the old one is dead and has drawn this
    /// worker as its peer. If it stays silent for longer than that takes, it is dead.
    /// </summary>
    public bool MayStillCome(PeerRecord peer)
    {
        (TimeSpan now, TimeSpan timeout) = (_worker.Now, _worker.Options.Timeout);
        TimeSpan silentSince = peer.HeardAt > Began ? peer.HeardAt : Began;
        TimeSpan timeToDraw = 3 * _worker.Peers.MemberCount * peer.Estimate.Step.GetValueOrDefault();
        return now < TrainersUntil && peer switch
        {
            { Incarnation: > 0, HasAccepted: true } => now < silentSince + timeout,
            { Incarnation: > 0 } => now < silentSince + TimeToStart + timeout + timeToDraw,
            _ => now < (_worker.Lineage.Number == 0 ? TimeToStart : TimeBetweenTrainings) || now < Began + 2 * timeout,
        };
    }

    /// <summary>
    /// Whether a peer that was there a moment ago may only be paused or cut off. One that nobody can connect to must notice a cut itself.
    /// If connections are refused, it has probably ended, but a tunnel may be starting again.
    /// </summary>
    public bool MayComeBack(PeerRecord peer, TimeSpan? answeredAt, in Failure failure)
    {
        bool isRefused = peer.HasAccepted && failure.Kind == FailureKind.Unreachable;
        TimeSpan grace = (isRefused ? 1 : 4) * _worker.Options.Timeout;
        return answeredAt is null
            ? peer.Incarnation > 0 && failure.IsAway && _worker.Now < TrainersUntil && _worker.Now < peer.HeardAt + grace
            : _worker.Now < answeredAt + Download.Patience(_worker, peer) + grace;
    }

    /// <summary>A peer can feign progress, so that is believed only as long as the slowest transfers would take.</summary>
    private bool IsCredible(TimeSpan time) => time < TrainersUntil + _slowestTransfers + _worker.Deadline;

    private sealed class Working(MergeDeadlines deadlines) : IDisposable
    {
        public void Dispose()
        {
            deadlines.Progressed();
            Interlocked.Decrement(ref deadlines._working);
        }
    }
}
