using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Transport;

namespace Dpwa.Methods.OneWay;

/// <summary>Tracks whether peers are there to receive this worker's updates. The training thread calls it after each step.</summary>
/// <remarks>
/// A shared anchor publishes each update only once. So updates are held back while the peers connect, and during a short outage.
/// After a longer one, the anchor follows the weights without publishing them, and becomes <i>private</i>: it has progress that
/// the peers' anchors lack, which the final merge must know. A worker without peers goes on publishing to a relay that keeps the model.
/// </remarks>
internal sealed class PeerPresence(
    WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, MethodRunner runner, bool sharesAnchor)
{
    /// <summary>The steps after which the workers have published as many values as the model has, so that anchors agree again.</summary>
    public const int StepsToMix = 50;

    /// <summary>
    /// The steps without peers for which a shared anchor waits, so that their progress is published afterwards. Then it follows the
    /// weights, because a late joiner copies it, and a NaN falls back to it.
    /// </summary>
    public const int MaxOutageSteps = 50;

    /// <summary>The round trips in which two workers open their streams, and agree on the routes.</summary>
    private const int RoundTripsToConnect = 10;

    /// <summary>The recent steps without peers. Each step with peers makes up for one.</summary>
    private int _stepsAlone;

    /// <summary>Whether a packet has arrived in this run, which shows that a peer has begun to train.</summary>
    private volatile bool _hasReceived;

    private long _stepsSinceFirstPacket;
    private long _stepsSinceOpened;
    private TimeSpan _firstStepAt;

    /// <summary>Whether the anchor took the progress of steps without peers, so that the residual lacks it.</summary>
    public bool IsAnchorPrivate { get; private set; }

    /// <summary>Whether so many of the recent steps had no peers that the anchor may differ from theirs.</summary>
    public bool WasAlone => _stepsAlone >= Math.Min(Reconciler.FewSteps, ledgers.Step / 2);

    /// <summary>Records that the streams of a run are about to start.</summary>
    public void BeginConnecting()
    {
        // After a resume, the peers may take several steps to connect.
        bool hasResumed = _stepsSinceOpened == 0 && ledgers.Step > 1;
        if (hasResumed && context.Peers.Count > 0)
            ExpectPeers();

        runner.IsConnecting = sharesAnchor;
        _hasReceived = false;
        _stepsSinceFirstPacket = 0;
        _stepsSinceOpened = 0;
    }

    /// <summary>Records a valid packet. Any thread may call it.</summary>
    public void PacketArrived() => _hasReceived = true;

    /// <summary>Records that weights which the program has loaded are the anchor. The peers know nothing of them.</summary>
    public void AnchorLoaded()
    {
        _stepsAlone = StepsToMix;
        IsAnchorPrivate = true;
    }

    /// <summary>Records that a peer's anchor has replaced this worker's.</summary>
    public void AnchorCopied() => _stepsAlone = 0;

    /// <summary>Counts a step, and tells the runner whether to go on holding updates back.</summary>
    public void Stepped(INeighbors? neighbors)
    {
        // The streams open before the join, which must not use up the time for which the first updates are held back.
        if (_stepsSinceOpened == 0)
            _firstStepAt = context.Now;
        _stepsSinceOpened++;
        if (_hasReceived)
            _stepsSinceFirstPacket++;
        if (runner.IsConnecting)
            runner.IsConnecting = AwaitsPeers(neighbors);

        _stepsAlone = Math.Clamp(_stepsAlone + (runner.Workers > 1 ? -1 : 1), 0, StepsToMix);

        // The wait for peers ends a step before the anchor would follow the weights, which the relay would miss.
        runner.HadPeers = runner.Workers > 1 || (runner.HadPeers && runner.OutageSteps > 1);
        if (runner.HasListeners)
            ExpectPeers();
        else
            CountOutageStep();

        // The peers' anchors also lack what has been published only to the relay.
        bool feedsOnlyRelay = runner is { Workers: 1, HasListeners: true, IsConnecting: false };
        if (_stepsAlone == 0)
            IsAnchorPrivate = false;
        else if (runner.IsAlone || feedsOnlyRelay)
            IsAnchorPrivate = true;
    }

    /// <summary>Lets a shared anchor wait for <see cref="MaxOutageSteps"/> from now on, if no peer is connected.</summary>
    private void ExpectPeers()
    {
        bool waitsInOutage = sharesAnchor && context.Options.OutageTimeout > TimeSpan.Zero;
        runner.OutageSteps = waitsInOutage ? MaxOutageSteps : 0;
    }

    private void CountOutageStep()
    {
        if (runner.OutageSteps == 0)
            return;
        runner.OutageSteps--;
        if (runner.OutageSteps == 0)
            context.Log.TrainsAlone(MaxOutageSteps);
    }

    /// <summary>Returns true if the first updates are still held back, because some peers would miss them.</summary>
    private bool AwaitsPeers(INeighbors? neighbors)
    {
        if (context.Peers.Count == 0)
            return false;
        TimeSpan elapsed = context.Now - _firstStepAt;
        if (elapsed >= 2 * context.Options.Timeout)
            return false;
        if (_stepsSinceOpened >= MaxOutageSteps && elapsed >= RoundTripsToConnect * (neighbors?.RoundTrip ?? TimeSpan.Zero))
            return false;

        // On a long path, a peer's heartbeats arrive many steps before its streams are open.
        if (runner.Workers <= heartbeats.View.Alive.Count(peer => peer.IsTraining))
            return true;

        // A peer that comes later may copy the anchor, which must then have this worker's progress.
        if (runner.Workers == 1)
            return _stepsSinceOpened < Reconciler.FewSteps;

        // A peer that is still joining has its streams, but drops all packets.
        if (_stepsSinceFirstPacket == 0)
            return true;

        if (neighbors is not { ReachesSources: true })
            return true;

        // The peers that have not been heard yet may never come.
        return runner.Workers <= context.Peers.Count && _stepsSinceFirstPacket < Reconciler.FewSteps;
    }
}
