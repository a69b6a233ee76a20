using Dpwa.Model;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.StateTransfer;

/// <summary>Answers fetches: sends the newest snapshot, or the one that a request names, whole or as a fragment.</summary>
/// <param name="endpoint">This worker.</param>
/// <param name="replica">The shared state.</param>
/// <param name="clock">Its history.</param>
/// <param name="usualDistance">Returns how far the workers are apart in a group of values.</param>
internal sealed class SnapshotServer(RpcEndpoint endpoint, Replica replica, ReplicaClock clock, Func<int, float> usualDistance)
{
    /// <summary>The number of versions that are sent at a time. Slow receivers must not hold the memory that exchanges need.</summary>
    private const int MaxVersions = 2;

    private readonly Lock _lock = new();
    private readonly FrozenSnapshots _frozen = new(endpoint);

    /// <summary>The numbers of the snapshots that are being sent, one for each receiver.</summary>
    private readonly List<ulong> _serving = [];

    public async ValueTask AnswerAsync(Link link)
    {
        MessageHeader request = link.Theirs;
        using Snapshot? snapshot = TryBegin(request, out RefusalReason reason);
        if (snapshot is null)
        {
            link.Refuse(reason);
            return;
        }

        try
        {
            // This worker keeps training during a long copy. Without a common lineage, the peer would then have to copy the
            // model again.
            if (request is { Flags: MessageHeader.Copy, Sequence: 0 } && link.Record is not null)
                clock.FoundLineage(request);
            ModelRange range = request.Fragment.In(replica.Layout)!.Value;
            bool asDifference = request.Codec == PayloadCodec.Difference
                && link.Memory is null && range.Length <= DifferenceTransfer.MaxBytes && DifferenceTransfer.Supports(snapshot.Layout);
            MessageHeader answer = endpoint.Message(MessageType.Snapshot, link.Peer, snapshot) with
            {
                Codec = asDifference ? PayloadCodec.Difference : default,
                BodyLength = (ulong)(asDifference ? DifferenceTransfer.EncodedLength(snapshot.Layout, range) : range.Length),
                Fragment = request.Fragment,
            };
            link.Answer(answer with { Lineage = answer.Lineage == 0 ? clock.Version.Lineage : answer.Lineage }, snapshot.Ledger);

            // An input to the final mean may be rounded, but the sealed model must arrive exactly.
            Func<int, float>? rounding = request.Flags == MessageHeader.Final ? usualDistance : null;
            if (asDifference)
                await DifferenceTransfer.SendAsync(link, snapshot, range, rounding).ConfigureAwait(false);
            else
                await link.Transfer.CopyAsync(snapshot, incoming: null, range).ConfigureAwait(false);
        }
        finally
        {
            lock (_lock)
                _serving.Remove(snapshot.Sequence);
        }
    }

    /// <summary>Returns true if a peer is in the middle of a download; otherwise, false.</summary>
    public bool IsSendingTo(ulong peer)
    {
        lock (_lock)
            return _frozen.HasAskedRecently(peer);
    }

    /// <summary>Frees the version that a peer has downloaded.</summary>
    public void Release(ulong peer)
    {
        lock (_lock)
            _frozen.Release(peer);
    }

    /// <inheritdoc cref="FrozenSnapshots.ReleaseExpired"/>
    public void ReleaseExpired()
    {
        lock (_lock)
            _frozen.ReleaseExpired();
    }

    public void ReleaseAll()
    {
        lock (_lock)
            _frozen.ReleaseAll();
    }

    private Snapshot? TryBegin(in MessageHeader request, out RefusalReason reason)
    {
        using Snapshot? newest = replica.LeaseNewest();
        lock (_lock)
        {
            Snapshot? wanted = request.Sequence == 0 || request.Sequence == newest?.Sequence ? newest : _frozen.Find(request.Sequence);
            bool isSeries = request.Fragment != default;
            reason = wanted is null ? RefusalReason.NotReady
                : request.Fragment.In(replica.Layout) is null ? RefusalReason.Unsupported
                : !MayServe(request.Sender, wanted.Sequence) || (isSeries && !_frozen.TryKeep(request.Sender, wanted)) ? RefusalReason.Busy
                : RefusalReason.None;
            if (reason != RefusalReason.None)
                return null;
            _serving.Add(wanted!.Sequence);
            return wanted.Lease();
        }
    }

    /// <summary>
    /// Returns true if another download may start. Unknown clients get only half of the slots, so that they cannot block
    /// peers.
    /// </summary>
    private bool MayServe(ulong sender, ulong snapshot) =>
        _serving.Count < endpoint.Options.MaxServes / (endpoint.Peers.Find(sender) is null ? 2.0 : 1)
        && (endpoint.Options.Exchange == ExchangeKind.Pull || _serving.Contains(snapshot) || _serving.Distinct().Count() < MaxVersions);
}
