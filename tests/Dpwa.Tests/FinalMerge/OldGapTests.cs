using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.FinalMerge;

/// <summary>The saver is offline for a moment, and misses some of its peers' updates.</summary>
public class OldGapTests
{
    private const string KeepsGaps = nameof(LogMessages.MergeKeepsOldGaps), CopiesPeer = nameof(LogMessages.MergeStartsFromPeer);

    [Theory]
    [InlineData(0.2, true, KeepsGaps)]
    [InlineData(0.2, false, CopiesPeer)]
    [InlineData(0.85, true, CopiesPeer)]
    public void The_saver_keeps_its_model_only_if_the_gaps_are_old(double progress, bool keepsOldGaps, string decision)
    {
        using var fleet = new RelayedFleet(workers: 3, keeps: false) { Length = 1_000_000 };
        fleet.Policies = fleet.Policies with { KeepOldGaps = keepsOldGaps };
        for (int rank = 0; rank < 3; rank++)
            fleet.Cluster.Network.SetRate(rank, 300_000);
        PollingWorker[] workers = fleet.StartAll();
        fleet.RunUntil(() => workers[0].Dpwa.Progress > progress);

        fleet.Partitions.Add(new(0, 0, fleet.Cluster.Now, fleet.Cluster.Now + TimeSpan.FromSeconds(4)));
        fleet.RunUntil(() => workers[0].HasEnded);

        MergeResult result = workers[0].Result!;
        Assert.Equal([decision], fleet.Logs.Lines.Select(line => line.Event).Intersect([KeepsGaps, CopiesPeer]));
        Assert.True(result.Saves);
        Assert.Equal(RunOutcome.Completed, result.Summary.Outcome);
        Assert.Equal(decision == CopiesPeer, result.Summary.MergeTime > TimeSpan.FromSeconds(5));

        // Each worker raises only its own weights, so those of the peers show that their updates have arrived after all.
        float[] weights = workers[0].Weights;
        Assert.All(workers[1..], peer => Assert.InRange(weights[peer.Rank] / weights[0], 0.8, 1.5));
    }
}
