using System.Security.Cryptography;
using Dpwa.Configuration;

namespace Dpwa.Ranks.Client;

/// <summary>The right of a machine to run the worker of a rank.</summary>
internal readonly record struct RankLease(int Rank, ulong Lease)
{
    public string Name => WorkerNames.NameOf(Rank);
}

/// <summary>Finds ranks for a machine. It keeps trying while the run cannot be reached or is full: machines start in any order.</summary>
/// <remarks>
/// No single server owns the ranks, so an attempt has three steps. It probes all addresses, takes the lease from before a
/// restart or asks the first address for a new one, and then shows that lease to all addresses that have answered. If one of
/// them knows a greater lease for the rank, the search starts again. <see cref="JoinedRun"/> calls this class for one local
/// worker after another.
/// </remarks>
/// <param name="contacts">The addresses to ask.</param>
/// <param name="wait">The time after which it gives up; null for the default.</param>
/// <param name="say">Receives the messages for the user.</param>
internal sealed class RankSearch(RankContacts contacts, TimeSpan? wait, Action<string> say, CancellationToken ct = default)
{
    public static readonly TimeSpan DefaultWait = TimeSpan.FromMinutes(10);

    /// <summary>The largest random amount by which a saved lease is raised when it is used again.</summary>
    private const uint MaxIncrement = 1 << 16;

    /// <summary>The time between two attempts.</summary>
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(500);

    private readonly long _start = contacts.Time.GetTimestamp();
    private readonly TimeSpan _limit = wait ?? DefaultWait;
    private readonly HashSet<CloseReason> _reportedCauses = [];
    private bool _hasReportedFullRun;
    private bool _hasReportedPredecessor;

    /// <summary>The names of the token's runs in which this machine has done its part, as in a loop of commands.</summary>
    public IReadOnlyList<string> FinishedRuns { get; init; } = [];

    /// <summary>Whether the machine starts without having reached the run, because its user does not want to wait at all.</summary>
    public bool GoesAlone { get; private set; }

    /// <summary>Whether another machine had started its workers when this one asked for a rank.</summary>
    public bool HadStarted { get; private set; }

    /// <summary>Whether the run was waiting for more machines when this one asked for a rank.</summary>
    public bool IsGathering { get; private set; }

    public bool HasReachedRelay { get; private set; }

    /// <inheritdoc cref="RankAnswer.HasModel"/>
    public bool RelayHasModel { get; private set; }

    /// <summary>The <see cref="RankAnswer.Generation"/> of each relay that has answered, and keeps the run.</summary>
    public HashSet<ulong> Generations { get; } = [];

    private bool HasTimedOut => contacts.Time.GetElapsedTime(_start) >= _limit;

    /// <summary>Returns the lease of one rank.</summary>
    /// <param name="earlier">The lease from before a restart, which is kept unless another machine has taken its rank.</param>
    /// <param name="wanted">The only rank that the user accepts; null for any.</param>
    /// <exception cref="DpwaJoinException">The run has ended, cannot be reached, belongs to another token, or has no free rank.</exception>
    public async Task<RankLease> AcquireAsync(RankLease? earlier, int? wanted)
    {
        // A copy of this machine's disk may be using the saved lease, so the new one must be greater.
        if (earlier is { } saved)
            earlier = saved with { Lease = saved.Lease + RandomNumber() % MaxIncrement + 1 };

        ulong number = RandomNumber();
        while (true)
        {
            WorkerAddress[] reached = await ReachAsync(mayGoAlone: earlier is not null);
            RankLease? candidate = await FindCandidateAsync(reached, earlier, wanted, number);
            if (candidate is { } lease)
            {
                GoesAlone = reached is [];

                // Another relay or worker may have given the same rank to another machine.
                RankReply[] replies = await contacts.AskAsync(reached, new RankRequest(RankAction.Wait, lease.Rank, lease.Lease));
                if (replies.All(reply => reply.Answer?.Verdict != RankVerdict.Taken))
                    return lease;
                if (earlier is not null)
                    say($"Another machine has taken over {lease.Name}, so this one needs a new rank.");
                earlier = null;
                number = RandomNumber();
            }

            await Task.Delay(Pause, contacts.Time, ct);
        }
    }

    /// <summary>Returns the lease that all addresses should confirm, or null to try again later.</summary>
    private async Task<RankLease?> FindCandidateAsync(WorkerAddress[] reached, RankLease? earlier, int? wanted, ulong number)
    {
        if (reached is [])
            return _limit > TimeSpan.Zero ? null : earlier;
        return earlier ?? await TryAcquireAsync(reached[0], wanted, number);
    }

    private static ulong RandomNumber() => (uint)RandomNumberGenerator.GetInt32(1, int.MaxValue);

    /// <summary>Returns the addresses that answer. Those that know the running workers come first.</summary>
    private async Task<WorkerAddress[]> ReachAsync(bool mayGoAlone)
    {
        RankReply[] replies = await ProbeAsync();
        HadStarted |= replies.Any(reply => reply.Answer is { HasStarted: true });
        HasReachedRelay |= replies.Any(reply => reply.Answer is { IsFromRelay: true });
        RelayHasModel |= replies.Any(reply => reply.Answer is { HasModel: true });
        Generations.UnionWith(replies.Select(reply => reply.Answer?.Generation ?? 0).Where(id => id != 0));
        IsGathering |= replies.Any(reply => reply.Answer is { IsGathering: true, HasStarted: false });
        WorkerAddress[] reached =
        [
            .. replies
                .Where(reply => reply.Answer is not null)
                .OrderByDescending(reply => reply.Answer!.HasStarted)
                .Select(reply => reply.From),
        ];

        if (reached.Length > 0)
            return reached;

        // Waiting helps if an address is down or not ready, but not if all addresses of the token reject this machine.
        if (replies.Take(contacts.Rendezvous.Count).All(reply => IsRejection(reply.Failure)))
            throw new DpwaJoinException($"Cannot join the run: {RankContacts.Explain(replies[0])}");

        // A machine must not train alone by mistake, unless its user does not want to wait at all.
        if (!mayGoAlone || _limit > TimeSpan.Zero)
            ReportWait(replies[0]);
        return [];
    }

    private bool IsRejection(Failure failure)
    {
        // Without a relay, the machine at the token's address knows only its own run, which may still be the previous one of a loop.
        bool mayBeInPreviousRun = failure.Kind == FailureKind.OtherCluster && FinishedRuns.Count > 0;
        return failure is { IsAway: false, IsNormal: false } && !mayBeInPreviousRun;
    }

    /// <summary>Tells the user once for each cause why this machine waits.</summary>
    /// <exception cref="DpwaJoinException">It has waited long enough.</exception>
    private void ReportWait(RankReply cause)
    {
        if (HasTimedOut)
            throw new DpwaJoinException($"Cannot join the run: {RankContacts.Explain(cause)}");
        bool isNewCause = _reportedCauses.Add(cause.Failure.CloseReason);
        if (isNewCause)
            say($"Waiting up to {_limit.TotalSeconds:0} s (--wait) for the run: {RankContacts.Explain(cause)}");
    }

    /// <summary>
    /// Waits while a relay loads the run, because only that relay can say whether it has a model. Also waits for the leases of another
    /// run to expire, because its user may just have interrupted it. In a loop of commands, it waits for the end of the previous run,
    /// whose saver may still evaluate or upload the model.
    /// </summary>
    private async Task<RankReply[]> ProbeAsync()
    {
        for (long start = contacts.Time.GetTimestamp(); ; await Task.Delay(Pause, contacts.Time, ct))
        {
            RankReply[] replies = await contacts.ProbeAsync(contacts.All);
            if (replies.FirstOrDefault(reply => reply.Failure.CloseReason == CloseReason.Loading) is { } loading)
            {
                // The relay has been reached, so the time limit does not apply.
                if (_reportedCauses.Add(CloseReason.Loading))
                    say($"Waiting for the run: {RankContacts.Explain(loading)}");
                continue;
            }

            if (replies.FirstOrDefault(reply => reply.Answer?.Verdict == RankVerdict.Occupied)?.Answer is not { } answer)
                return replies;
            if (contacts.Time.GetElapsedTime(start) < 1.5 * Admission.LeaseTime)
                continue;
            string other = Words.Run(answer.Occupant);
            if (FinishedRuns.Contains(answer.Occupant))
            {
                if (!_hasReportedPredecessor)
                    say($"Waiting until the other machines have finished {other}.");
                _hasReportedPredecessor = true;
                continue;
            }

            throw new DpwaJoinException($"Cannot start this run: {other} has live workers, and the relay serves one run at a time. "
                + "Wait for its end, or stop it on all its machines.");
        }
    }

    /// <summary>
    /// Repeats a request while the rank's last holder still has time to renew it. The other side restarts that time after a
    /// long silence, so one late retry would not be enough.
    /// </summary>
    private async Task<RankReply> AskUntilDecidedAsync(WorkerAddress address, RankRequest request)
    {
        while (true)
        {
            RankReply[] replies = await contacts.AskAsync([address], request);
            if (replies[0].Answer is not { Verdict: RankVerdict.NotYet })
                return replies[0];
            await Task.Delay(Pause, contacts.Time, ct);
        }
    }

    private async Task<RankLease?> TryAcquireAsync(WorkerAddress address, int? wanted, ulong number)
    {
        RankReply reply = await AskUntilDecidedAsync(address, new RankRequest(RankAction.Acquire, wanted, number));
        if (reply.Answer is not { } answer)
        {
            ReportWait(reply);
            return null;
        }

        HadStarted |= answer.HasStarted;
        if (answer.Verdict == RankVerdict.Granted)
            return new(answer.Rank, answer.Lease);
        if (answer.Verdict != RankVerdict.Taken)
            return null;
        string full = wanted is { } rank ? $"{WorkerNames.NameOf(rank)} is still running" : $"all {answer.Held.Length} ranks are in use";
        full += ". A rank becomes free a few seconds after its machine has failed";
        if (HasTimedOut)
            throw new DpwaJoinException($"Cannot join the run: {full}.");
        if (!_hasReportedFullRun)
            say($"Waiting up to {_limit.TotalSeconds:0} s (--wait) for a free rank: {full}.");
        _hasReportedFullRun = true;
        return null;
    }
}
