using Dpwa.Execution;
using Dpwa.Peers;

namespace Dpwa.Transport.Streams;

/// <summary>Decides whose broadcasts this worker takes from the relay. Only the loop of the <see cref="StreamMesh"/> updates it.</summary>
/// <remarks>
/// Peers that meet only through a relay have no streams to each other, so that its connections grow with the workers and not with
/// their pairs. Instead of a request, the relay passes on each worker's run header, by which the others admit it.
/// </remarks>
internal sealed class RelayedPeers(WorkerContext context, IRunCheck check)
{
    /// <summary>The last time at which each peer was admitted, or was not known to train.</summary>
    private readonly Dictionary<ulong, TimeSpan> _accountedAt = [];
    private volatile ulong[] _admitted = [];
    private volatile ulong[] _trusted = [];
    private volatile ulong[] _missing = [];

    /// <inheritdoc cref="IRunCheck.Header"/>
    public byte[] OwnHeader { get; private set; } = [];

    /// <summary>The peers that the relay hears, and that belong to this worker's run.</summary>
    public ulong[] Admitted => _admitted;

    /// <summary>Returns true if a peer is admitted, or was until it left the relay, which may still have its last packets.</summary>
    public bool Trusts(ulong peer) => _trusted.Contains(peer);

    /// <summary>Returns true if a peer trains, but has long been missing at this relay, as when it can reach only another one.</summary>
    public bool NeedsCircuit(ulong peer) => _missing.Contains(peer);

    public void Update(Routes ofRelay)
    {
        OwnHeader = check.Header;
        ulong[] admitted = [.. ofRelay.Heard.Zip(ofRelay.HeardHeaders).Where(IsAdmitted).Select(worker => worker.First)];
        foreach (ulong newcomer in admitted.Except(_admitted))
            RetryDirectRoute(newcomer);
        _admitted = admitted;
        _trusted = [.. _trusted.Except(ofRelay.Heard), .. admitted];

        TimeSpan now = context.Now;
        foreach (ulong peer in context.Peers.Ids)
        {
            if (Admitted.Contains(peer) || !check.IsTraining(peer) || !_accountedAt.ContainsKey(peer))
                _accountedAt[peer] = now;
        }

        _missing = [.. _accountedAt.Keys.Where(peer => now - _accountedAt[peer] > 2 * context.Options.Timeout)];
    }

    /// <summary>A direct attempt may have failed only because the peer was not listening yet.</summary>
    private void RetryDirectRoute(ulong id)
    {
        if (context.Peers.Record(id) is { Route: PeerRoute.Relayed } peer)
            peer.Route = PeerRoute.None;
    }

    private bool IsAdmitted((ulong Id, byte[] Header) worker) =>
        context.Peers.Record(worker.Id) is { } peer && check.Admits(peer, worker.Header);
}
