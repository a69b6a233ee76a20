using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Transport;

namespace Dpwa.Methods.OneWay;

/// <summary>Makes up for the steps that a peer took before it was connected, in a run without a plan. Any thread may call it.</summary>
/// <remarks>
/// Such a run reads no sample again, and a weight that has settled in those steps is never sent again. So the two workers meet as after
/// a long outage: the one with less work copies the other's model, unless that takes more steps than it has missed.
/// </remarks>
internal sealed class MissedStart(MethodParts parts)
{
    /// <summary>The number of a peer's packets after which this worker goes on with its gap.</summary>
    private const int MaxPackets = 256;

    /// <summary>The number of packets after which one of two workers that both keep their models lets the other fall behind.</summary>
    private const int PacketsOfTie = 32;

    /// <summary>The number of packets that are ignored while the cost of a copy is unknown.</summary>
    private const int PacketsToMeasure = 8;

    private readonly Lock _lock = new();

    /// <summary>The state of each step counter.</summary>
    private readonly Meeting[] _meetings = new Meeting[Ledger.Counters];

    /// <summary>Begins again with a copied model, which may lack other peers than the one that it has replaced.</summary>
    public void Reset()
    {
        lock (_lock)
            Array.Clear(_meetings);
    }

    /// <summary>Rules out a copy of a peer that has sent outliers. It has more work only because those were rejected.</summary>
    public void Distrust(in ModelInfo theirs)
    {
        lock (_lock)
            _meetings[theirs.NewSteps.Counter].IsOver = true;
    }

    /// <summary>Returns the action for a packet that would otherwise be applied.</summary>
    public ExchangeAction Decide(Ledger own, in ModelInfo theirs, Ledger peer, INeighbors neighbors)
    {
        if (theirs.NewSteps.Count == 0 || own.Plan.Exists || peer.Plan.Exists || parts.Context.Options.Bootstrap == BootstrapSource.None)
            return ExchangeAction.Average;
        Meeting meeting = Count(own, peer, theirs.NewSteps.Counter, theirs.NewSteps.Count);
        if (meeting.IsOver)
            return ExchangeAction.Average;

        // A packet that only some workers apply leaves their anchors different, even after its sender has copied one of them.
        double bytesPerStep = neighbors.UsualRate() * parts.Policies.StepTime.TotalSeconds;
        if (bytesPerStep == 0 && meeting.Packets <= PacketsToMeasure)
            return ExchangeAction.KeepOwn;
        if (parts.Replica.Layout.PayloadLength > meeting.MissedSteps * bytesPerStep)
            return ExchangeAction.Average;

        ExchangeAction action = Reunion.DecideOneWay(own, peer, meeting.Packets);
        bool breaksTie = action == ExchangeAction.KeepOwn && meeting.Packets > PacketsOfTie && parts.Context.Id < theirs.Sender;
        return breaksTie ? ExchangeAction.Average : action;
    }

    /// <summary>Counts a packet, and returns the state of its sender's counter.</summary>
    private Meeting Count(Ledger own, Ledger peer, int counter, uint newSteps)
    {
        long missed = (long)peer.Received[counter] - newSteps - own.Received[counter];
        lock (_lock)
        {
            ref Meeting meeting = ref _meetings[counter];
            if (meeting.IsOver)
                return meeting;

            // A checkpoint or a copy that has steps of this peer also has its start.
            if (meeting.Packets == 0 && own.Received[counter] == 0)
                meeting.MissedSteps = missed;
            meeting.Packets++;

            // The gap closes when the peer has copied this worker's model.
            meeting.MissedSteps = Math.Min(meeting.MissedSteps, missed);
            meeting.IsOver = meeting.MissedSteps < Staleness.FewSteps || meeting.Packets > MaxPackets;
            return meeting;
        }
    }

    /// <param name="Packets">The peer's packets with updates so far.</param>
    /// <param name="MissedSteps">The steps in its model that came before the first of them.</param>
    /// <param name="IsOver">Whether no copy can follow any more.</param>
    private record struct Meeting(int Packets, long MissedSteps, bool IsOver);
}
