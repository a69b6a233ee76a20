using Dpwa.Monitoring;
using Dpwa.Tests.FinalMerge;
using Dpwa.Tests.Support;
using static System.Numerics.Tensors.TensorPrimitives;
using static Dpwa.Tests.FinalMerge.SparseFleet;

namespace Dpwa.Tests.StateTransfer;

/// <summary>A copy of a model skips the tensors that the receiver has, and uses the uplinks of several peers.</summary>
public class StateTransferTests
{
    [Theory]
    [InlineData(0, 0)]
    [InlineData(0, 15)]
    [InlineData(2, 0)]
    [InlineData(8, 0)]
    public void Workers_with_different_heads_copy_only_the_head(int delayOfFirst, int delayOfOthers)
    {
        using var fleet = new SparseFleet(4);
        foreach (Worker worker in fleet.Workers)
            Gaussian(Head, seed: 10 + worker.Index).CopyTo(worker.Weights, Body);
        float[] first = fleet[0].Weights[Body..];

        fleet.Run(async worker =>
        {
            await worker.UntilAsync(() => fleet.Cluster.Now >= (worker.Index == 0 ? delayOfFirst : delayOfOthers) * SlowStep);
            await worker.TrainAsync(20);
        });

        Assert.InRange(fleet.Cluster.Now, TimeSpan.Zero, Transfer / 3);
        Assert.All(fleet.Workers, worker => Assert.InRange(Distance(worker.Weights.AsSpan(Body), first), 0, 0.05 * Norm(first)));

        // If rank 0 is late, the others lose the steps that they have taken with their own heads. From ten steps on, they say so.
        string? allowed = delayOfFirst > 0 ? nameof(LogMessages.StepsDiscarded) : null;
        Assert.All(fleet.Warnings, warning => Assert.Equal(allowed, warning.Event));
    }

    [Theory]
    [InlineData(0, true)]
    [InlineData(2, false)]
    public void Of_the_workers_that_are_slightly_late_only_the_saver_copies_the_model(int late, bool copies)
    {
        using var fleet = new SparseFleet(3);
        fleet.Run(worker => worker.TrainAsync(20), [.. fleet.Workers.Where(worker => worker.Index != late)]);

        Assert.Equal(copies, fleet.Run(worker => worker.TrainAsync(1, rate: 0), [fleet[late]]) > Bytes / 2);
    }

    [Fact]
    public void A_late_joiner_skips_the_tensors_that_the_training_has_not_changed()
    {
        using var fleet = new SparseFleet(2);
        Gaussian(Head, seed: 5).CopyTo(fleet[0].Weights, Body);
        fleet.Run(worker => worker.TrainAsync(300, rate: 0), [fleet[0]]);

        Assert.InRange(fleet.Run(worker => worker.TrainAsync(1, rate: 0), [fleet[1]]), sizeof(float) * Head, Bytes / 50);
        Assert.Equal(fleet[0].Weights, fleet[1].Weights);
    }

    [Theory]
    [InlineData(false, 0.5)]
    [InlineData(true, 0.7)]
    public void A_late_joiner_downloads_from_several_peers_at_once(bool helperDies, double transfers)
    {
        using var fleet = new SparseFleet(4);
        fleet.Cluster.Network.SetRate(3, 10 * Rate);
        fleet.Run(worker => worker.TrainAsync(200), fleet.Workers[..3]);
        float before = Distance(fleet[3].Weights, fleet[0].Weights);
        TimeSpan began = fleet.Cluster.Now;
        if (helperDies)
            fleet.Cluster.After(Transfer / 5, () => fleet.Cluster.Kill(fleet.Workers[..3].MinBy(SentToJoiner)!.Index));

        fleet.Run(worker => worker.TrainAsync(1, rate: 0), [fleet[3]]);

        Assert.InRange((fleet.Cluster.Now - began) / Transfer, 0.3, transfers);
        Assert.InRange(Distance(fleet[3].Weights, fleet[0].Weights), 0, 0.5 * before);

        static long SentToJoiner(Worker worker) => worker.Dpwa.Status.Peers.Single(peer => peer.Name == "w4").BytesSent;
    }
}
