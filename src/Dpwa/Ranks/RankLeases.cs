namespace Dpwa.Ranks;

/// <summary>
/// Assigns ranks to machines. A machine holds a rank for as long as its launcher renews the lease, also while its program loads or
/// restarts. This is a state machine without locks, clocks or I/O.
/// </summary>
/// <remarks>
/// Several relays and workers may assign ranks, and none of them stores anything: the renewals rebuild the table. A lease starts with the
/// time at which it was granted, and the greater one wins, so all of them resolve a conflict in the same way.
/// </remarks>
/// <param name="workers">The world size.</param>
/// <param name="lifetime">The time without a renewal after which a lease expires.</param>
/// <param name="isNew">true if the run has just been created, so that no machine can hold a lease.</param>
internal sealed class RankLeases(int workers, TimeSpan lifetime, bool isNew)
{
    /// <summary>The lease of a rank that this side has never seen in use.</summary>
    private const ulong NoLease = 0;

    /// <summary>The position of the time in a lease. The bits below it hold the random number of the request.</summary>
    private const int TimeShift = 32;

    private readonly (ulong Lease, TimeSpan RenewedAt)[] _ranks = new (ulong, TimeSpan)[workers];

    /// <summary>The requests for any rank that were told to wait, in the order of their arrival.</summary>
    private readonly List<(uint Number, TimeSpan AskedAt)> _waiting = [];

    /// <summary>The ranks whose last renewal came from a machine that had started its workers.</summary>
    private readonly HashSet<int> _started = [];

    private TimeSpan? _lastRequestAt;

    /// <summary>The time of the first request.</summary>
    private TimeSpan _firstRequestAt;

    /// <summary>The time of the first request after the last long silence, during which this side may have been unreachable.</summary>
    private TimeSpan _reachableSince;

    /// <summary>Whether a machine has started its workers.</summary>
    public bool HasStarted { get; private set; }

    /// <summary>The first report that the run has ended; null until then.</summary>
    public RankRequest? End { get; set; }

    /// <summary>Decides a request.</summary>
    /// <param name="request">The request.</param>
    /// <param name="now">The time on a steady clock.</param>
    /// <param name="date">The date, which orders the leases.</param>
    /// <param name="isRunning">Returns true if the worker of a rank is known to run, whoever has admitted it.</param>
    public RankAnswer Answer(RankRequest request, TimeSpan now, DateTimeOffset date, Func<int, bool> isRunning)
    {
        NoteRequest(now);
        if (request.Action == RankAction.Run)
            HasStarted = true;
        if (request.Action >= RankAction.Complete)
            End ??= request;

        RankAnswer answer = (End ?? request).Action switch
        {
            RankAction.Complete => new RankAnswer(RankVerdict.Completed),
            RankAction.Stop => new RankAnswer(RankVerdict.Stopped),
            RankAction.Probe or RankAction.Interrupt or RankAction.Suspend => new RankAnswer(RankVerdict.NotYet),
            RankAction.Acquire => Acquire(request, now, date, isRunning),
            _ => Renew(request.Rank!.Value, request.Lease, now),
        };
        if (answer.Verdict == RankVerdict.Granted && request.Action == RankAction.Run)
            _started.Add(answer.Rank);
        else if (answer.Verdict == RankVerdict.Granted)
            _started.Remove(answer.Rank);
        return answer with { HasStarted = HasStarted, Held = [.. Enumerable.Range(0, workers).Select(rank => IsHeld(rank, now))] };
    }

    /// <summary>Returns true if a machine holds a lease, and the run has not ended; otherwise, false.</summary>
    public bool IsLive(TimeSpan now) => End is null && Enumerable.Range(0, workers).Any(rank => IsHeld(rank, now));

    /// <summary>Returns true if every machine that holds a lease has started its workers; otherwise, false.</summary>
    public bool HaveAllStarted(TimeSpan now) => Enumerable.Range(0, workers).All(rank => !IsHeld(rank, now) || _started.Contains(rank));

    private bool IsHeld(int rank, TimeSpan now) => _ranks[rank].Lease != NoLease && now < _ranks[rank].RenewedAt + lifetime;

    private void NoteRequest(TimeSpan now)
    {
        if (_lastRequestAt is null)
            _firstRequestAt = now;
        bool wasAskedRecently = now - _lastRequestAt < lifetime;
        if (!wasAskedRecently)
            _reachableSince = now;
        _lastRequestAt = now;
    }

    private RankAnswer Renew(int rank, ulong lease, TimeSpan now)
    {
        if (_ranks[rank].Lease > lease && IsHeld(rank, now))
            return new RankAnswer(RankVerdict.Taken);
        _ranks[rank] = (lease, now);
        return new RankAnswer(RankVerdict.Granted, rank, lease);
    }

    /// <summary>Prefers a rank that was never used, and then the one that has been free longest: a holder may still return.</summary>
    private RankAnswer Acquire(RankRequest request, TimeSpan now, DateTimeOffset date, Func<int, bool> isRunning)
    {
        // The low 32 bits of a lease are the random number of its request, so a retry gets the same rank again.
        int earlier = Array.FindIndex(_ranks, held => held.Lease != NoLease && (uint)held.Lease == (uint)request.Lease);
        if (earlier >= 0)
            return Renew(earlier, _ranks[earlier].Lease, now);

        IEnumerable<int> wanted = request.Rank is { } only ? [only] : Enumerable.Range(0, workers);
        int[] free = [.. wanted.Where(rank => !IsHeld(rank, now) && !isRunning(rank))];
        if (free is [])
            return new RankAnswer(RankVerdict.Taken);

        // The lowest rank saves the model, so the machines that wait must not race for it.
        int place = request.Rank is null ? TakePlaceInLine((uint)request.Lease, now) : 0;
        if (place >= free.Length)
            return new RankAnswer(RankVerdict.NotYet);
        int chosen = free.OrderBy(rank => (_ranks[rank].Lease != NoLease, _ranks[rank].RenewedAt)).ElementAt(place);
        if (MayStillBeRenewed(chosen, now))
            return new RankAnswer(RankVerdict.NotYet);
        _waiting.RemoveAll(waiting => waiting.Number == (uint)request.Lease);

        // The new lease must beat the rank's previous one, even if that was granted by a machine whose clock is ahead.
        ulong previousTime = _ranks[chosen].Lease >> TimeShift;
        ulong time = Math.Max((ulong)date.ToUnixTimeSeconds(), previousTime + 1);
        ulong lease = (time << TimeShift) | (uint)request.Lease;
        return Renew(chosen, lease, now);
    }

    /// <summary>Returns the number of waiting requests that have arrived before one, and are still being repeated.</summary>
    private int TakePlaceInLine(uint number, TimeSpan now)
    {
        _waiting.RemoveAll(waiting => now >= waiting.AskedAt + lifetime / 2);
        int place = _waiting.FindIndex(waiting => waiting.Number == number);
        if (place >= 0)
        {
            _waiting[place] = (number, now);
            return place;
        }

        if (_waiting.Count == workers)
            return workers;
        _waiting.Add((number, now));
        return _waiting.Count - 1;
    }

    /// <summary>Returns true if a rank only looks free, because its holder has not had the time to reach this side.</summary>
    private bool MayStillBeRenewed(int rank, TimeSpan now)
    {
        if (_ranks[rank].Lease != NoLease)
            return now < _reachableSince + lifetime;

        // Unless the run is new, this side may have been restarted and have forgotten the lease.
        return !isNew && now < _firstRequestAt + lifetime;
    }
}
