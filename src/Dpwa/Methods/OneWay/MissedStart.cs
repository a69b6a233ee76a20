using Dpwa.Execution;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Transport;

namespace Dpwa.Methods.OneWay;

/// <summary>Makes up for the steps that a peer took before it was connected, in a run without a plan. Any thread may call it.</summary>
/// <remarks>
/// Such a run reads no sample again, and a weight that has settled in those steps is never sent again. So the two workers meet as after
/// a long outage: the one with less work copies the other's model, unless that takes more steps than it has missed.
/// </remarks>
internal sealed class MissedStart(WorkerContext context, WorkerPolicies policies)
{
    /// <summary>The number of a peer's packets after which this worker goes on with its gap.</summary>
    private const int MaxPackets = 256;

    /// <summary>The number of packets after which one of two workers that both keep their models lets the other fall behind.</summary>
    private const int PacketsOfTie = 32;

    /// <summary>The number of packets that are ignored while the cost of a copy is unknown.</summary>
    private const int PacketsToMeasure = 8;

    private readonly Lock _lock = new();

    /// <summary>The state of each step counter.</summary>
    private readonly StartGap[] _gaps = new StartGap[Ledger.Counters];

    /// <summary>Begins again with a copied model, which may lack other peers than the one that it has replaced.</summary>
    public void Reset()
    {
        lock (_lock)
            Array.Clear(_gaps);
    }

    /// <summary>Rules out a copy of a peer that has sent outliers. It has more work only because those were rejected.</summary>
    public void Distrust(in ModelInfo theirs)
    {
        lock (_lock)
            _gaps[theirs.NewSteps.Counter].IsOver = true;
    }

    /// <summary>Returns the action for a packet that would otherwise be applied.</summary>
    public ExchangeAction Decide(Ledger own, in ModelInfo theirs, Ledger peer, INeighbors neighbors)
    {
        if (context.Options.Bootstrap == BootstrapSource.None)
            return ExchangeAction.Average;
        bool hasPlan = own.Plan.Exists || peer.Plan.Exists;
        if (hasPlan || theirs.NewSteps.Count == 0)
            return ExchangeAction.Average;

        StartGap gap = Count(own, peer, theirs.NewSteps.Counter, theirs.NewSteps.Count);
        if (gap.IsOver)
            return ExchangeAction.Average;

        // Until the link has been measured, the cost of a copy is unknown, and packets are ignored. A packet that only some workers
        // applied would leave their anchors different, even after its sender has copied one of them.
        double bytesPerStep = neighbors.UsualRate() * policies.StepTime.TotalSeconds;
        if (bytesPerStep == 0 && gap.Packets <= PacketsToMeasure)
            return ExchangeAction.KeepOwn;
        if (context.PayloadBytes > gap.MissedSteps * bytesPerStep)
            return ExchangeAction.Average;

        ExchangeAction action = Reunion.DecideOneWay(own, peer, gap.Packets);
        if (action != ExchangeAction.KeepOwn)
            return action;
        bool breaksTie = gap.Packets > PacketsOfTie && context.Id < theirs.Sender;
        return breaksTie ? ExchangeAction.Average : ExchangeAction.KeepOwn;
    }

    /// <summary>Counts a packet, and returns the state of its sender's counter.</summary>
    private StartGap Count(Ledger own, Ledger peer, int counter, uint newSteps)
    {
        long missed = (long)peer.Received[counter] - newSteps - own.Received[counter];
        lock (_lock)
        {
            ref StartGap gap = ref _gaps[counter];
            if (gap.IsOver)
                return gap;

            // A checkpoint or a copy that has steps of this peer also has its start.
            if (gap.Packets == 0 && own.Received[counter] == 0)
                gap.MissedSteps = missed;
            gap.Packets++;

            // The gap closes when the peer has copied this worker's model.
            gap.MissedSteps = Math.Min(gap.MissedSteps, missed);
            gap.IsOver = gap.MissedSteps < Staleness.FewSteps || gap.Packets > MaxPackets;
            return gap;
        }
    }

    /// <param name="Packets">The peer's packets with updates so far.</param>
    /// <param name="MissedSteps">The steps in its model that came before the first of them.</param>
    /// <param name="IsOver">Whether no copy can follow any more.</param>
    private record struct StartGap(int Packets, long MissedSteps, bool IsOver);
}
