using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Reconciliation;
using Dpwa.Relays;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Join;

/// <summary>Lets the relay's model replace that of a worker which trains, if no connected worker has one as good.</summary>
/// <remarks>
/// That happens when a worker returns from an outage after its peers have been lost. Any peer that is as far as the relay is a better
/// source, and is found by the method's own exchanges.
/// </remarks>
internal sealed class RelayCatchUp(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, ReplicaLedgers ledgers, PeerComparison comparison,
    WorkerPolicies policies, CompatibilityCheck compatibility, RendezvousSessions relays, Action<PeerRecord> catchUpFrom)
{
    /// <summary>The pause before the relay is asked again. It is busy for a moment whenever it loads or replaces its model.</summary>
    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(1);

    private long _nextAttemptTicks;

    /// <summary>The time before which the relay is not asked again. A copy may be under way, or may have failed.</summary>
    private TimeSpan NextAttemptAt
    {
        get => TimeSpan.FromTicks(Volatile.Read(ref _nextAttemptTicks));
        set => Volatile.Write(ref _nextAttemptTicks, value.Ticks);
    }

    /// <summary>Starts a copy in the background if this worker's model is stale. The training thread calls it in each step.</summary>
    public void Check()
    {
        if (relays.BestModel is not { } kept || kept.Run != heartbeats.Id.Number || context.Now < NextAttemptAt)
            return;

        // Weights that the program has just loaded are kept apart from the relay's, as from those of peers.
        if (Reconciler.CopiesRelay(ledgers.KnownSteps, kept.Progress, comparison.Situation) && !policies.StateIn(ledgers.Step).IsIsolated)
            Begin();
    }

    private void Begin()
    {
        if (context.Peers.Relay is not { Keeps: true, Record: var relay })
            return;

        NextAttemptAt = context.Now + context.Deadline;
        context.RunInBackground(async () =>
        {
            (_, Manifest? manifest) = await Manifest.FetchAsync(transport, relay).ConfigureAwait(false);
            if (manifest is null)
                NextAttemptAt = context.Now + RetryPause;
            else if (compatibility.IsSameRun(manifest))
                catchUpFrom(relay);
        });
    }
}
