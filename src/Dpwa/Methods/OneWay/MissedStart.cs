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

    /// <summary>For each step counter, the packets with updates so far; <see cref="MaxPackets"/> once no copy can follow.</summary>
    private readonly int[] _packets = new int[Ledger.Counters];

    /// <summary>Begins again with a copied model, which may lack other peers than the one that it has replaced.</summary>
    public void Reset()
    {
        lock (_lock)
            Array.Clear(_packets);
    }

    /// <summary>Returns the action for a packet that would otherwise be applied.</summary>
    public ExchangeAction Decide(Ledger own, in ModelInfo theirs, Ledger peer, INeighbors neighbors)
    {
        (int counter, uint newSteps) = theirs.NewSteps;
        if (newSteps == 0 || own.Plan.Exists || peer.Plan.Exists || parts.Context.Options.Bootstrap == BootstrapSource.None)
            return ExchangeAction.Average;

        long missed = (long)peer.Received[counter] - newSteps - own.Received[counter];
        int packets;
        lock (_lock)
        {
            bool hasMetBefore = _packets[counter] == 0 && own.Received[counter] > 0;
            packets = missed <= 0 || hasMetBefore ? MaxPackets : Math.Min(_packets[counter] + 1, MaxPackets);
            _packets[counter] = packets;
        }

        if (packets == MaxPackets)
            return ExchangeAction.Average;

        // A packet that only some workers apply leaves their anchors different, even after its sender has copied one of them.
        double bytesPerStep = neighbors.UsualRate() * parts.Policies.StepTime.TotalSeconds;
        if (bytesPerStep == 0 && packets <= PacketsToMeasure)
            return ExchangeAction.KeepOwn;
        if (parts.Replica.Layout.PayloadLength > missed * bytesPerStep)
            return ExchangeAction.Average;

        ExchangeAction action = Reunion.DecideOneWay(own, peer, packets);
        bool breaksTie = action == ExchangeAction.KeepOwn && packets > PacketsOfTie && parts.Context.Id < theirs.Sender;
        return breaksTie ? ExchangeAction.Average : action;
    }
}
