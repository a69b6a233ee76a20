using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Transport;

namespace Dpwa.Methods.OneWay;

/// <summary>Recommends AD-PSGD, once, if the packets of sparse gossip show that the network could carry whole models.</summary>
internal sealed class FastLinkAdvice(WorkerContext context, Heartbeats heartbeats, WorkerPolicies policies)
{
    /// <summary>The number of consecutive steps in which the link must look fast. A program's first steps are unusually long.</summary>
    private const int MinSteps = 30;

    private int _fastSteps;
    private bool _hasAdvised;

    /// <summary>Looks at the links after a step. Only the training thread calls it.</summary>
    public void Stepped(INeighbors neighbors)
    {
        if (_hasAdvised)
            return;

        // Sparse gossip loses much more with non-IID data, so AD-PSGD is then the better method as long as it keeps up at all.
        bool hasOwnData = heartbeats.Header.Terms.Data == DataKind.Own;
        double allowedSteps = hasOwnData ? MethodChoice.MaxStepsPerSwap : 1;
        double bytesPerSecond = Math.Min(neighbors.BottleneckRate(), context.Options.MaxUploadBytesPerSecond ?? double.MaxValue);
        bool isFast = context.PayloadBytes <= bytesPerSecond * allowedSteps * ShortestStep().TotalSeconds;
        _fastSteps = isFast ? _fastSteps + 1 : 0;
        if (_fastSteps < MinSteps)
            return;

        _hasAdvised = true;
        string reason = hasOwnData
            ? "Each worker has its own data set, and the network is fast"
            : "The network can carry the whole model within one training step";
        context.Log.Visible.NetworkIsFast(reason);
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
