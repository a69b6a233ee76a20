using Dpwa.Cluster.Discovery;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;

namespace Dpwa.Run.StateTransfer;

/// <summary>Downloads a peer's model, and makes it the shared state. Returns its description, or the failure.</summary>
internal delegate ValueTask<Response<ModelInfo>> CopyModel(PeerRecord peer, DownloadRequest request);

/// <summary>Copies the model of a random peer to a worker that joins late, before its first step.</summary>
internal sealed class LateJoin(
    RpcEndpoint endpoint, AddressGossip? addresses, ReplicaClock clock, DecisionLog decisions, ScheduleTransfer schedules, CopyModel copy)
{
    private const int MaxFailures = 3;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    private TimeSpan _progressedAt;

    /// <summary>Returns true if the method catches up with a peer that is ahead without a copy, given the peer's state.</summary>
    public Func<ModelInfo, bool> CatchesUpWith { get; init; } = static _ => false;

    /// <summary>
    /// Makes a peer's model the shared state, with its clock, round and ledger. Ends when it has arrived, when no peer has one that has
    /// been trained longer, or after a timeout without progress.
    /// </summary>
    /// <param name="timeout">The timeout.</param>
    /// <param name="isOptional">true to ask each peer only once, and to copy only a model that has been trained much longer: when
    /// all workers start together, none of them waits.</param>
    public async Task<BootstrapResult> RunAsync(TimeSpan timeout, bool isOptional)
    {
        TimeSpan began = endpoint.Now;
        while (addresses is { IsStarting: true } && endpoint.Now < began + timeout)
            await endpoint.PauseAsync(RetryDelay).ConfigureAwait(false);
        _progressedAt = endpoint.Now;

        string why = "this worker has no peers";
        var failures = endpoint.Peers.Ids.ToDictionary(peer => peer, _ => 0);
        while (endpoint.Now < _progressedAt + timeout && failures.Count > 0 && !endpoint.IsClosing)
        {
            ulong id = Choose(failures.Keys);
            if (endpoint.Peers.Record(id) is { } peer)
            {
                (Failure failure, BootstrapResult copied) = await CopyAsync(peer, isOptional || clock.Round > 0).ConfigureAwait(false);
                if (failure.Text is null)
                    return copied;
                why = failure.Text;

                // If one peer is not ahead, this worker is up to date.
                if (failure.Kind == FailureKind.NothingNewer)
                    break;

                // A busy peer has a model, so it is worth retrying.
                bool mayRetry = failure.Kind is FailureKind.Closed or FailureKind.Broken or FailureKind.TimedOut or FailureKind.Checksum;
                if (!isOptional && (failure.Kind == FailureKind.Busy || (mayRetry && ++failures[id] < MaxFailures)))
                {
                    await endpoint.PauseAsync(RetryDelay).ConfigureAwait(false);
                    continue;
                }
            }

            failures.Remove(id);
        }

        return new(null, 0, 0, 0, default, endpoint.IsClosing ? "this worker is shutting down" : why);
    }

    /// <summary>Selects a random peer. If connection attempts may time out, connected peers are preferred.</summary>
    private ulong Choose(ICollection<ulong> peers)
    {
        ulong[] connected = [.. peers.Where(endpoint.Connections.IsConnected)];
        ulong[] candidates = connected.Length > 0 && endpoint.ConnectsAhead ? connected : [.. peers];
        return candidates[endpoint.Peers.NextRandom(candidates.Length)];
    }

    private async ValueTask<(Failure, BootstrapResult)> CopyAsync(PeerRecord peer, bool isOnlyIfNewer)
    {
        ModelInfo own = clock.Info;
        if (isOnlyIfNewer)
        {
            (Failure failure, ModelInfo theirs) = await new Ping().SendAsync(endpoint, peer).ConfigureAwait(false);
            if (failure.Text is not null)
                return (failure, default);
            if (!Staleness.IsWorthCopy(own.Clock, own.Work, theirs.Clock, theirs.Work) || CatchesUpWith(theirs))
                return (new(FailureKind.NothingNewer, $"the model of {endpoint.Describe(peer.Id)} is not newer"), default);
        }

        var request = new DownloadRequest("to join the run", FetchPurpose.Copy) { Progressed = _ => _progressedAt = endpoint.Now };
        Response<ModelInfo> copied = await copy(peer, request).ConfigureAwait(false);
        if (!copied.IsSuccess)
            return (copied.Failure, default);
        ModelInfo source = copied.Value;
        clock.JoinedLate((long)source.Round);
        decisions.Met(ExchangeAction.Adopt, own, source);
        await schedules.FetchAsync(peer.Id).ConfigureAwait(false);
        return (default, new(endpoint.NameOf(peer.Id), source.Clock, (long)source.Round, endpoint.PayloadBytes, default, null));
    }
}
