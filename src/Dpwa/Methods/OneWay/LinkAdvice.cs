using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Microsoft.Extensions.Logging;

namespace Dpwa.Methods.OneWay;

/// <summary>Says once if the packets of sparse gossip show that the network could carry whole models, or why it is too slow.</summary>
internal sealed class LinkAdvice(WorkerContext context, Heartbeats heartbeats, WorkerPolicies policies, PinnedSnapshots pins, long weights)
{
    /// <summary>Beyond this <see cref="TransferTime"/>, other workers add little; see will-it-pay-off.md.</summary>
    public const double MaxTransferTime = 1000;

    /// <summary>The number of consecutive steps in which the link must look fast. A program's first steps are unusually long.</summary>
    private const int MinSteps = 30;

    /// <summary>From this round trip on, in steps, updates are so late that other workers add little.</summary>
    private const double LongRoundTripSteps = 20;

    /// <summary>A shorter round trip is that of a local network, where it is the steps that are too short.</summary>
    private static readonly TimeSpan MinLongRoundTrip = TimeSpan.FromMilliseconds(20);

    /// <summary>The time for which the link must look slow. Its estimate starts low, and falls during a short congestion.</summary>
    private static readonly TimeSpan MinSlowTime = TimeSpan.FromSeconds(20);

    private TimeSpan? _slowSince;
    private int _fastSteps;
    private bool _hasAdvised;

    /// <summary>Returns T, the steps that it takes to upload the trainable weights once as float32.</summary>
    /// <remarks>The packets of sparse gossip have the same size for any type of weights, so bfloat16 makes a link no faster.</remarks>
    public static double TransferTime(long weights, double bytesPerStep) => sizeof(float) * weights / bytesPerStep;

    /// <summary>Looks at the links after a step. Only the training thread calls it.</summary>
    public void Stepped(ILinkSpeeds links)
    {
        double bytesPerSecond = Math.Min(links.BottleneckRate(), context.Options.MaxUploadBytesPerSecond ?? double.MaxValue);
        if (!policies.HasSlowLink)
            WarnIfSlow(bytesPerSecond, links);
        if (!_hasAdvised)
            AdviseIfFast(bytesPerSecond, links.RoundTrip);
    }

    private void WarnIfSlow(double bytesPerSecond, ILinkSpeeds links)
    {
        // While a peer is away, or gossip gives way to a copy, the rate of a stream says nothing about the link.
        double bytesPerStep = bytesPerSecond * policies.StepTime.TotalSeconds;
        bool isKnown = bytesPerStep > 0 && !heartbeats.View.AnyIs(MemberStatus.Suspect) && pins.CopyRate == 0;
        double transferTime = isKnown ? TransferTime(weights, bytesPerStep) : 0;
        TimeSpan roundTrip = links.RoundTrip;
        double roundTripSteps = isKnown && roundTrip >= MinLongRoundTrip ? roundTrip / policies.StepTime : 0;
        bool isFar = roundTripSteps >= LongRoundTripSteps;
        _slowSince = isFar || transferTime > MaxTransferTime ? _slowSince ?? context.Now : null;
        if (_slowSince is not { } since || context.Now - since < MinSlowTime)
            return;

        policies.HasSlowLink = true;
        double roundedSteps = 100 * Math.Round(transferTime / 100);
        bool isAtUploadLimit = 2 * bytesPerSecond >= context.Options.MaxUploadBytesPerSecond;
        if (isFar)
            context.Log.PeersAreFarAway(roundTrip.TotalMilliseconds, roundTripSteps);
        else if (links.IsLossy && !isAtUploadLimit)
            context.Log.LinkIsLossy(roundedSteps);
        else
            context.Log.LinkIsSlow(roundedSteps);
    }

    private void AdviseIfFast(double bytesPerSecond, TimeSpan roundTrip)
    {
        // With non-IID data and SGD, AD-PSGD is the better method as long as it keeps up at all. With AdamW, it is the worse one.
        bool hasOwnData = heartbeats.Header.Terms.Data == DataKind.Own;
        double allowedSteps = hasOwnData ? GossipMethods.MaxStepsPerSwap : 1;
        bool isFast = context.PayloadBytes <= bytesPerSecond * (allowedSteps * ShortestStep() - roundTrip).TotalSeconds;
        _fastSteps = isFast ? _fastSteps + 1 : 0;
        if (_fastSteps < MinSteps)
            return;

        _hasAdvised = true;

        // With common data, AD-PSGD gains so little that a healthy run does not mention it.
        if (hasOwnData)
            context.Log.NetworkIsFast(LogLevel.Information, "With own data on so fast a network, and if you use SGD");
        else
            context.Log.NetworkIsFast(LogLevel.Debug, "Because the network can carry the whole model within one training step");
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
