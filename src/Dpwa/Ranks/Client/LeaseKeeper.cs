using System.Collections.Concurrent;
using System.Collections.Immutable;
using Dpwa.Hosting;

namespace Dpwa.Ranks.Client;

/// <summary>Renews the leases of this machine at each address of the token, until it is disposed.</summary>
/// <remarks>
/// A rank is given to another machine if its lease is not renewed for <see cref="Admission.LeaseTime"/>. Each address has a
/// background loop of its own, so that one that is down does not delay the others. The loops share only immutable or
/// concurrent collections with the caller, and need no lock.
/// </remarks>
internal sealed class LeaseKeeper : IDisposable
{
    /// <summary>The time between two renewals before the workers start. Their answers tell when to start.</summary>
    private static readonly TimeSpan RenewEveryWhileWaiting = TimeSpan.FromMilliseconds(200);

    /// <summary>The time for which a machine tries to report the end of the run. A relay may just be restarting.</summary>
    private static readonly TimeSpan TimeToReport = TimeSpan.FromMinutes(1);

    private readonly RankContacts _contacts;
    private readonly CancellationTokenSource _disposed = new();
    private readonly TaskCompletionSource<RankLease> _lost = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly ConcurrentDictionary<WorkerAddress, RankReply> _replies = new();

    /// <summary>The set of addresses at which a relay has answered. The values are unused.</summary>
    private readonly ConcurrentDictionary<WorkerAddress, bool> _relays = new();

    private volatile ImmutableList<RankLease> _leases = [];
    private volatile RankAction _action = RankAction.Wait;

    public LeaseKeeper(RankContacts contacts)
    {
        _contacts = contacts;
        foreach (WorkerAddress address in contacts.Rendezvous)
            _ = RenewAsync(address, _disposed.Token);
    }

    public TimeProvider Time => _contacts.Time;

    public IReadOnlyList<RankLease> Leases => _leases;

    /// <summary>The last reply of each address that has been asked.</summary>
    public ICollection<RankReply> Replies => _replies.Values;

    /// <summary>Completes when another machine has taken over a rank of this one.</summary>
    public Task<RankLease> Lost => _lost.Task;

    /// <inheritdoc cref="RankContacts.Stopped"/>
    public Task<string> Stopped => _contacts.Stopped;

    public void Add(RankLease lease) => _leases = _leases.Add(lease);

    /// <summary>Tells the run from now on that this machine's workers have started.</summary>
    public void Start() => _action = RankAction.Run;

    /// <summary>
    /// Shows a lease to all known workers. The addresses of the token may be gone, and a worker may have admitted a rival.
    /// </summary>
    public async Task DefendAsync(RankLease lease)
    {
        var renewal = new RankRequest(_action, lease.Rank, lease.Lease);
        RankReply[] replies = await _contacts.AskAsync(_contacts.All, renewal);
        foreach (RankReply reply in replies)
            RecordReply(reply, lease);
    }

    /// <summary>Tells the relays that the run has ended, so that machines that start later do not train it again.</summary>
    /// <param name="end">Whether it is complete or was stopped.</param>
    /// <param name="say">Receives the messages for the user.</param>
    /// <param name="ct">Ends the attempts after the first.</param>
    public async Task ReportEndAsync(RankAction end, Action<string> say, CancellationToken ct)
    {
        long start = Time.GetTimestamp();
        for (bool isFirst = true; !_relays.IsEmpty && (isFirst || !ct.IsCancellationRequested); isFirst = false)
        {
            RankReply[] replies = await _contacts.AskAsync(_relays.Keys, new(end, _leases[0].Rank));
            if (replies.Any(reply => reply.Answer is not null) || Time.GetElapsedTime(start) > TimeToReport)
                return;
            if (isFirst)
            {
                say($"Trying for up to {TimeToReport.TotalSeconds:0} s to tell the relay that the run has ended. Until it knows, a new "
                    + "machine would train the run again.");
            }

            await Task.Delay(Admission.RenewEvery, Time, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // The token source owns nothing, and the renewals may still read it.
    public void Dispose() => _disposed.Cancel();

    private async Task RenewAsync(WorkerAddress address, CancellationToken ct)
    {
        using WorkerQuery query = _contacts.Open(address);
        while (!ct.IsCancellationRequested)
        {
            foreach (RankLease lease in _leases)
            {
                var renewal = new RankRequest(_action, lease.Rank, lease.Lease);
                RankReply reply = await _contacts.AskAsync(query, address, renewal, ct);
                _replies[address] = reply;
                RecordReply(reply, lease);
                if (reply.Answer is null)
                    break;
            }

            TimeSpan pause = _action == RankAction.Wait ? RenewEveryWhileWaiting : Admission.RenewEvery;
            await Task.Delay(pause, Time, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private void RecordReply(RankReply reply, RankLease lease)
    {
        if (reply.Answer is { IsFromRelay: true })
            _relays[reply.From] = true;
        if (reply.Answer?.Verdict == RankVerdict.Taken)
            _lost.TrySetResult(lease);
    }
}
