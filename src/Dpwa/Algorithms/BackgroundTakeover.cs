using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Takes over a model that is too large for one exchange. The training goes on meanwhile. At first, this worker does not average: it would
/// only spread a model that is about to be replaced. But the model may never arrive, so that lasts for one timeout at most.
/// </summary>
internal sealed class BackgroundTakeover(Worker worker, Replica replica)
{
    /// <summary>After a takeover, the next one from that peer waits so many times as long as it took.</summary>
    private const int PauseFactor = 10;

    private readonly Dictionary<ulong, TimeSpan> _notBefore = [];
    private (PeerRecord Peer, ModelVersion Own)? _planned;
    private TimeSpan _plannedAt;

    /// <summary>The peer whose model is being fetched; null if there is none. The worker's gate protects all properties.</summary>
    public PeerRecord? Source { get; private set; }

    /// <summary>Whether a takeover is under way.</summary>
    public bool IsActive => Source is not null;

    /// <summary>Whether a takeover keeps this worker from making offers.</summary>
    public bool SuspendsRequests => (IsActive || _planned is not null) && IsRecent;

    /// <summary>Whether a takeover keeps this worker from accepting offers.</summary>
    public bool SuspendsAnswers => IsActive && IsRecent;

    private bool IsRecent => worker.Now < _plannedAt + worker.Options.Timeout;

    /// <summary>Returns true if a takeover waits for the connection to a peer; otherwise, false. The caller holds the gate.</summary>
    public bool IsPlannedFrom(PeerRecord peer) => _planned?.Peer == peer;

    /// <summary>Notes that a peer's model should replace a version of this worker's, and what follows from it.</summary>
    public void Plan(PeerRecord peer, in ModelVersion own)
    {
        lock (worker.Gate)
        {
            if (IsActive || worker.Now < _notBefore.GetValueOrDefault(peer.Id))
                return;
            (_plannedAt, _planned) = (_planned is null ? worker.Now : _plannedAt, (peer, own));
        }
    }

    /// <summary>Begins the planned takeover, once this worker's last request to that peer has left the connection.</summary>
    public void BeginIfPlanned()
    {
        (PeerRecord Peer, ModelVersion Own) planned;
        lock (worker.Gate)
        {
            if (_planned?.Own.Lineage != worker.Lineage)
                _planned = null;
            if (_planned is null || !worker.Exchange.TryReserve(_planned.Value.Peer))
                return;
            (planned, _planned) = (_planned.Value, null);
            Source = planned.Peer;
        }

        lock (worker.Dispatching)
            _ = RunAsync(planned.Peer, planned.Own.Loads);
    }

    private async Task RunAsync(PeerRecord peer, byte loads)
    {
        TimeSpan began = worker.Now;
        try
        {
            // Weights that the program loads meanwhile are not the ones that the decision was about.
            bool IsWanted() => !worker.IsFinal && worker.Version.Loads == loads;
            var download = new Download(worker, peer, "to take it over") { IsWanted = IsWanted };
            Response response = await download.RunAsync().ConfigureAwait(false);
            using (response.Body)
            {
                if (response.IsSuccess && IsWanted())
                    Commit(peer, response, began);
            }

            string name = worker.NameOf(peer.Id);
            if (!response.IsSuccess && !response.Failure.IsNormal && IsWanted() && !worker.IsClosing)
                worker.Log.Visible.Sometimes("takeover failed", name)?.TakeoverFailed(name, response.Failure.Text);
        }
        catch (Exception e)
        {
            worker.Unexpected(e);
        }

        lock (worker.Gate)
        {
            (Source, _notBefore[peer.Id]) = (null, worker.Now + PauseFactor * (worker.Now - _plannedAt));
            worker.Exchange.Release(peer);
        }
    }

    private void Commit(PeerRecord peer, in Response response, TimeSpan began)
    {
        using Snapshot? own = worker.LeaseNewest();
        if (own is null)
            return;
        var plan = new ExchangePlan(ExchangeAction.Adopt, response.Body!.Range);
        (ModelVersion before, Encounter encounter) = (worker.Version, worker.EncounterWith(response.Header, response.Header.Sender));
        CommitResult result = replica.Commit(plan, response.Body, response.Header, own, encounter);
        if (result.Outcome == CommitOutcome.Stale)
            return;
        lock (worker.Gate)
        {
            peer.Received(plan.Range.Length, worker.Now - began);
            worker.Results.Ended(response.Header, plan, result, began);
        }

        worker.Decisions.Exchanged(plan, before, response.Header, result);
    }
}
