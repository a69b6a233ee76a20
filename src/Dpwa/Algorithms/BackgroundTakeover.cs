using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Takes over a model that is too large for one exchange. The training goes on meanwhile, but this worker does not average: it would only
/// spread a model that is about to be replaced.
/// </summary>
internal sealed class BackgroundTakeover(Worker worker, Replica replica)
{
    /// <summary>After a takeover that has failed, the next one from that peer waits so many times as long as it took.</summary>
    private const int PauseFactor = 10;

    private readonly Dictionary<ulong, TimeSpan> _notBefore = [];
    private (PeerRecord Peer, ModelVersion Own)? _planned;

    /// <summary>Whether a takeover waits for its start. The worker's gate protects this and the next property.</summary>
    public bool IsPlanned => _planned is not null;

    /// <summary>Whether a takeover is under way.</summary>
    public bool IsActive { get; private set; }

    /// <summary>Notes that a peer's model should replace a version of this worker's, and what follows from it.</summary>
    public void Plan(PeerRecord peer, in ModelVersion own)
    {
        lock (worker.Gate)
            _planned = IsActive || worker.Now < _notBefore.GetValueOrDefault(peer.Id) ? _planned : (peer, own);
    }

    /// <summary>Begins the planned takeover, once this worker's other requests have left their connections.</summary>
    public void BeginIfPlanned()
    {
        (PeerRecord Peer, ModelVersion Own) planned;
        lock (worker.Gate)
        {
            if (_planned is null || worker.Exchange.IsAsking)
                return;
            (planned, _planned) = (_planned.Value, null);
            if (worker.Lineage != planned.Own.Lineage)
                return;
            IsActive = true;
        }

        lock (worker.Dispatching)
            _ = RunAsync(planned.Peer, planned.Own.Loads);
    }

    private async Task RunAsync(PeerRecord peer, byte loads)
    {
        (TimeSpan began, bool isSettled) = (worker.Now, false);
        try
        {
            // Weights that the program loads meanwhile are not the ones that the decision was about.
            bool IsWanted() => !worker.IsFinal && worker.Version.Loads == loads;
            var download = new Download(worker, peer, "to take it over") { IsWanted = IsWanted };
            Response response = await download.RunAsync().ConfigureAwait(false);
            using (response.Body)
                isSettled = response.IsSuccess && IsWanted() && Commit(peer, response, began);
        }
        catch (Exception e)
        {
            worker.Unexpected(e);
        }

        lock (worker.Gate)
        {
            IsActive = false;
            if (!isSettled)
                _notBefore[peer.Id] = worker.Now + PauseFactor * (worker.Now - began);
        }
    }

    /// <summary>Returns true if the two workers average from now on; otherwise, false.</summary>
    private bool Commit(PeerRecord peer, in Response response, TimeSpan began)
    {
        using Snapshot? own = worker.LeaseNewest();
        if (own is null)
            return false;
        var plan = new ExchangePlan(ExchangeAction.Adopt, response.Body!.Range);
        (ModelVersion before, Encounter encounter) = (worker.Version, worker.EncounterWith(response.Header, response.Header.Sender));
        CommitResult result = replica.Commit(plan, response.Body, response.Header, own, encounter);
        if (result.Outcome == CommitOutcome.Stale)
            return true;
        lock (worker.Gate)
        {
            peer.Received(plan.Range.Length, worker.Now - began);
            worker.Results.Ended(response.Header, plan, result, began);
        }

        worker.Decisions.Exchanged(plan, before, response.Header, result);
        return result.IsApplied;
    }
}
