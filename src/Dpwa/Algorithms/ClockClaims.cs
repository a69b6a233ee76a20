using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Protocol;

namespace Dpwa.Algorithms;

/// <summary>
/// Checks the clock and the work that a peer claims, before they are averaged. The common clock drives the schedule and ends the loops of
/// all workers, and the work decides takeovers.
/// </summary>
internal sealed class ClockClaims(Worker worker)
{
    /// <summary>No peer is ahead by more than so many times the steps that this worker has had time for, plus a margin.</summary>
    private const double MaxSpeedup = 100, Margin = 1000;

    /// <summary>The smallest difference of two clocks that is reported: in steps, and as a share of this worker's clock.</summary>
    private const double ManySteps = 100, LargeShare = 0.25;

    /// <summary>
    /// Returns a peer's message, with this worker's clock and work if its own are implausible. The caller does not hold the gate.
    /// </summary>
    /// <param name="theirs">The message.</param>
    /// <param name="own">The version that it is averaged with.</param>
    public MessageHeader Checked(in MessageHeader theirs, in ModelVersion own)
    {
        bool isImplausible, isFar;
        lock (worker.Gate)
        {
            TimeSpan step = worker.Policies!.Steps.Step;
            if (step == TimeSpan.Zero)
                return theirs;
            double limit = Margin + MaxSpeedup * Math.Max(own.Clock, worker.Now / step);
            bool isBeyond = theirs.Clock > limit || theirs.Work > own.Work + limit * worker.Peers.MemberCount;
            isImplausible = isBeyond && HasCommonHistory(own);

            // Very short steps differ by hundreds after any pause.
            double usual = Math.Max(ManySteps, worker.Options.Timeout / step);
            isFar = Math.Abs(theirs.Clock - own.Clock) > Math.Max(usual, LargeShare * own.Clock);
        }

        string peer = worker.NameOf(theirs.Sender);
        if (isImplausible)
        {
            worker.Log.Visible.Sometimes("implausible clock", peer)?.ClockIsImplausible(peer, theirs.Clock, theirs.Version.Work, own.Clock);
            return theirs with { Clock = own.Clock, Work = own.Work };
        }

        if (isFar)
            worker.Log.Visible.Once("distant clock", peer)?.ClockIsDistant(peer, theirs.Clock, own.Clock);
        return theirs;
    }

    /// <summary>Without takeovers, a worker also averages with peers that resume from a checkpoint, whose clocks can be anything.</summary>
    private bool HasCommonHistory(in ModelVersion own) =>
        !own.Lineage.IsNew
        && worker.Options is { Policies.OutlierFilter: true, Bootstrap: not BootstrapSource.None, Exchange: not ExchangeKind.PushSum };
}
