using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Training;
using Microsoft.Extensions.Logging;

namespace Dpwa.Hosting;

/// <summary>Collects the summary of a run from the parts of a worker, and logs it. Create it right after the last step.</summary>
internal sealed class EndReport(
    WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, WorkerPolicies policies, TrainingLoop loop, DataCheck data,
    EndProtocol end)
{
    // Without a plan, the user is warned if the peers have trained this much longer than this worker.
    private const double MinStepsApart = 50;
    private const double MinShareApart = 0.1;

    private readonly double _clockAtFinish = ledgers.Version.Clock;

    /// <inheritdoc cref="MergeResult.HasStaleAverages"/>
    public bool HasStaleAverages => end.Own.Residual is not null && loop.Progress.HasPaused;

    /// <summary>Returns the summary.</summary>
    /// <param name="members">The membership table, with the workers' counts.</param>
    /// <param name="endedBy">The saver, if the run has ended without this worker.</param>
    public RunSummary Summarize(MembershipSnapshot members, string? endedBy)
    {
        FinalTotals totals = end.Result?.Totals
            ?? new FinalTotals(heartbeats.Lifetime.Age, TimeSpan.Zero, loop.Progress.RecentLoss ?? double.NaN, loop.Scaling.MeanFactor);
        Ledger ledger = ledgers.LiveLedger(new Ledger());
        RunSummary summary = Summaries.Of(members, context.Peers.Names, ledger, end.Result, endedBy, totals) with
        {
            HasMixedData = heartbeats.Experiments.HasMixedData,
            WhyCoverageIsUnknown = data.WhyCoverageIsUnknown(members, ledger.Plan.Terms.Data),
            HasSpareRanks = context.Options.HasToken,
            KeptAs = context.Peers.Relay is { Keeps: true } ? context.Options.Run : null,
            Unit = loop.Plan.Unit,
            HasSlowLink = policies.HasSlowLink,
            IsLeaving = end.Request.IsLeaving,
        };

        // If the final model has come from the relay, this worker has not trained it, and does not know its recipe.
        if (ledgers.Final is not null)
            return summary;
        return summary with
        {
            LearningRateFactor = loop.Scaling.FinalFactor,
            MeanLearningRateFactor = totals.MeanFactor,
            Recipe = loop.Text.DescribeRecipe([.. members.All.Select(entry => entry.Steps).Where(steps => steps > 0)], totals.MeanFactor),
        };
    }

    /// <summary>Logs how the run has ended. Workers often share a terminal, so only the launcher or else the saver reports it.</summary>
    public void Log(RunSummary summary, bool launcherPrints, bool isSaver)
    {
        if (end.Result is not null)
            WarnOfUndiscoveredWorkers(summary.Workers.Count);
        if (loop.Plan.Request is null)
            WarnIfPeersTrainedLonger();

        bool hasEndedWell = summary.Outcome is RunOutcome.Completed or RunOutcome.Finished && !summary.Missed.Any();
        if (hasEndedWell && summary.Workers.Count == 1)
            return;

        if (isSaver && !launcherPrints)
        {
            foreach (MessageLine line in LastLines.Of(summary))
                Log(line);
            return;
        }

        // The other workers of a run that went wrong may each have a terminal of their own.
        LogLevel level = hasEndedWell || launcherPrints ? LogLevel.Debug : LogLevel.Warning;
        Log(new MessageLine(level, SummaryText.Briefly(summary)));
    }

    private void Log(MessageLine line)
    {
        if (line.Level == LogLevel.Warning)
            context.Log.RunEndedShort(line.Text);
        else
            context.Log.RunEnded(line.Level, line.Text);
    }

    private void WarnOfUndiscoveredWorkers(int found)
    {
        if (context.Options.Discovery is { Workers: { } expected } discovery && found < expected)
            context.Log.MergeWithoutUnknown(found, expected, $"{discovery}");
    }

    private void WarnIfPeersTrainedLonger()
    {
        double clock = ledgers.Version.Clock;
        if (_clockAtFinish >= MinStepsApart && clock - _clockAtFinish > Math.Max(MinStepsApart, MinShareApart * clock))
            context.Log.Once("ended apart")?.EndedApart(_clockAtFinish, clock, Wording.Current.SharedLoops);
    }
}
