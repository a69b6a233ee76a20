namespace Dpwa.Native;

/// <summary>The arguments of <c>dpwa_take_rank</c> that identify a run. Without a token, it invites that many workers.</summary>
internal sealed record RankWish(string? Token, int Workers, string? Address, string? Run);

/// <summary>The one <see cref="DpwaRendezvous"/> of the caller's process, which it awaits in several calls.</summary>
internal sealed class CallerRendezvous : IDisposable
{
    private readonly CancellationTokenSource _released = new();
    private readonly RankWish _wish;
    private readonly Task<DpwaRendezvous> _joining;

    private CallerRendezvous(RankWish wish, TimeSpan wait)
    {
        _wish = wish;
        _joining = wish.Token is null
            ? DpwaRendezvous.InviteAsync(wish.Workers, token => Invitation = token, wish.Address, wait, Configure, _released.Token)
            : DpwaRendezvous.JoinAsync(wish.Token, wish.Address, wait, Configure, _released.Token);

        DpwaOptions Configure(DpwaOptions found) => found with { Run = wish.Run ?? found.Run, LoggerFactory = CallerLog.Instance };
    }

    public static CallerRendezvous? Current { get; private set; }

    /// <summary>The token of the run that this process has started, or null.</summary>
    public string? Invitation { get; private set; }

    /// <summary>The rendezvous, once the caller has got its variables.</summary>
    public DpwaRendezvous? Joined { get; private set; }

    /// <summary>Returns the current rendezvous if it has the same arguments and is still valid, or else replaces it.</summary>
    public static CallerRendezvous For(RankWish wish, TimeSpan wait)
    {
        if (Current?._wish != wish || Current.Joined is { HasLostRank: true })
            Current?.Dispose();
        return Current ??= new(wish, wait);
    }

    /// <summary>Returns the variables that a launcher would set, one per line; null if there is no rank within the limit.</summary>
    public string? TryGetVariables(TimeSpan limit)
    {
        if (Task.WaitAny([_joining], limit) < 0)
            return null;
        if (!_joining.IsCompletedSuccessfully)
            Dispose();
        DpwaRendezvous run = _joining.GetAwaiter().GetResult();
        Joined = run;
        return $"DPWA_NAME={run.Worker.Name}\nDPWA_RANK={run.Worker.Rank}\nDPWA_WORLD_SIZE={run.Worker.WorldSize}\n"
            + $"DPWA_CONFIG={run.ConfigFile}";
    }

    public void Dispose()
    {
        Current = null;
        _released.Cancel();
        Task.WaitAny(_joining);
        if (_joining.IsCompletedSuccessfully)
            _joining.Result.Dispose();
    }
}
