using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Transport;
using Microsoft.Extensions.Logging;

namespace Dpwa.Methods.OneWay;

/// <summary>Says once if the packets of sparse gossip show that the network could carry whole models, or is too slow.</summary>
internal sealed class LinkAdvice(WorkerContext context, Heartbeats heartbeats, WorkerPolicies policies)
{
    /// <summary>The number of consecutive steps in which the link must look fast. A program's first steps are unusually long.</summary>
    private const int MinSteps = 30;

    /// <summary>From this transfer time on, in steps, other workers add little; see will-it-pay-off.md.</summary>
    private const double SlowTransferSteps = 1000;

    /// <summary>The time for which the link must look slow. Its estimate starts low, and falls during a short congestion.</summary>
    private static readonly TimeSpan MinSlowTime = TimeSpan.FromSeconds(20);

    private TimeSpan? _slowSince;
    private int _fastSteps;
    private bool _hasAdvised;

    /// <summary>Looks at the links after a step. Only the training thread calls it.</summary>
    public void Stepped(INeighbors neighbors)
    {
        double bytesPerSecond = Math.Min(neighbors.BottleneckRate(), context.Options.MaxUploadBytesPerSecond ?? double.MaxValue);
        if (!policies.HasSlowLink)
            WarnIfSlow(bytesPerSecond);
        if (!_hasAdvised)
            AdviseIfFast(bytesPerSecond);
    }

    private void WarnIfSlow(double bytesPerSecond)
    {
        // While a peer is away, the rate of its stream says nothing about the link.
        double bytesPerStep = bytesPerSecond * policies.StepTime.TotalSeconds;
        bool isKnown = bytesPerStep > 0 && !heartbeats.View.AnyIs(MemberStatus.Suspect);
        double transferSteps = isKnown ? context.PayloadBytes / bytesPerStep : 0;
        _slowSince = transferSteps < SlowTransferSteps ? null : _slowSince ?? context.Now;
        if (_slowSince is not { } since || context.Now - since < MinSlowTime)
            return;

        policies.HasSlowLink = true;
        context.Log.LinkIsSlow(100 * Math.Round(transferSteps / 100));
    }

    private void AdviseIfFast(double bytesPerSecond)
    {
        // Sparse gossip loses much more with non-IID data, so AD-PSGD is then the better method as long as it keeps up at all.
        bool hasOwnData = heartbeats.Header.Terms.Data == DataKind.Own;
        double allowedSteps = hasOwnData ? MethodChoice.MaxStepsPerSwap : 1;
        bool isFast = context.PayloadBytes <= bytesPerSecond * allowedSteps * ShortestStep().TotalSeconds;
        _fastSteps = isFast ? _fastSteps + 1 : 0;
        if (_fastSteps < MinSteps)
            return;

        _hasAdvised = true;

        // With common data, AD-PSGD gains so little that a healthy run does not mention it.
        if (hasOwnData)
            context.Log.NetworkIsFast(LogLevel.Information, "Each worker has its own data set, and the network is fast");
        else
            context.Log.NetworkIsFast(LogLevel.Debug, "The network can carry the whole model within one training step");
    }

    /// <summary>Returns the step of the fastest worker, because any link looks fast to a straggler.</summary>
    private TimeSpan ShortestStep()
    {
        TimeSpan shortest = policies.StepTime;
        foreach (WorkerEntry peer in heartbeats.View.Live)
        {
            if (context.Peers.Record(peer.Id)?.Estimate.Step is { } step && step < shortest)
                shortest = step;
        }

        return shortest;
    }
}
