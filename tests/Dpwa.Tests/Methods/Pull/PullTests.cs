using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.Pull;

/// <summary>Tests the method of the Python library dpwa, in which a worker fetches a snapshot and only changes its own model.</summary>
public class PullTests
{
    private static readonly DpwaOptions Pull = new() { Method = "dpwa", Rule = new InOrderRule() };

    [Fact]
    public void A_pull_averages_exactly_and_leaves_the_serving_peer_unchanged()
    {
        float[][] models = [[0], [1]];
        using var mesh = VirtualMesh.Published(models, Pull);

        UpdateResult result = mesh.Step(0, models[0]);

        Assert.Equal((UpdateOutcome.Averaged, "w2", 0.5, 1.0), (result.Outcome, result.Peer, result.Factor, result.PeerLoss));
        Assert.Equal(ParameterLayout.Flat(1).PayloadLength, result.Bytes);
        Assert.Equal(UpdateOutcome.Skipped, mesh.Workers[1].UpdateWait(models[1], 1).Outcome);
        Assert.Equal([[0.5f], [1]], models);
        mesh.AssertNothingIsLeased();
    }

    [Fact]
    public void The_last_snapshot_of_a_peer_that_pauses_is_averaged_again()
    {
        float[][] models = [[0], [1]];
        using var mesh = VirtualMesh.Published(models, Pull);

        foreach (float expected in new[] { 0.5f, 0.75f, 0.875f })
            Assert.Equal((UpdateOutcome.Averaged, expected), (mesh.Step(0, models[0]).Outcome, models[0][0]));
        mesh.AssertNothingIsLeased();
    }

    [Fact]
    public void Clock_and_loss_decide_the_factor_and_the_clock_follows()
    {
        using var mesh = VirtualMesh.Start(2, Pull with { Interpolation = "clock", DivergenceThreshold = 4 });
        for (int step = 0; step < 3; step++)
            mesh.Step(1, [1], loss: 2);
        float[] model = [0];

        UpdateResult result = mesh.Step(0, model, loss: 2);

        // The clocks 1 and 3 give a factor of 3/4. The loss is half the divergence threshold, which halves the factor.
        Assert.Equal((0.375, 3.0, 2.0), (result.Factor, result.PeerClock, result.PeerLoss));
        Assert.Equal((0.375 * 3 + 0.625 * 1, 0.375f), (mesh.Workers[0].Clock, model[0]));
    }

    [Fact]
    public void A_second_UpdateSend_replaces_the_shared_state_and_keeps_the_pending_fetch()
    {
        float[][] models = [[1], [2]];
        using var mesh = VirtualMesh.Published(models, Pull);
        mesh.Workers[0].UpdateSend(models[0], 1);
        models[0][0] = 4;
        mesh.Workers[0].UpdateSend(models[0], 1);

        Assert.Equal(UpdateOutcome.Averaged, mesh.Workers[0].UpdateWait(models[0], 1).Outcome);

        Assert.Equal((3, 1), (models[0][0], mesh.Workers[0].Peers[0].Exchanges));
        Assert.Equal((3, 3), (mesh.Step(1, models[1]).PeerClock, models[1][0]));
    }

    [Fact]
    public void Values_that_are_not_finite_are_not_published_and_the_last_snapshot_stays()
    {
        var logs = new RecordingLogs();
        float[][] models = [[1, 1], [3, 3]];
        using var mesh = VirtualMesh.Published(models, Pull with { LoggerFactory = logs });
        for (int step = 0; step < 3; step++)
            mesh.Workers[0].UpdateSend([5, float.NaN], 1);

        Assert.Equal(1, mesh.Step(1, models[1]).PeerClock);

        Assert.Equal([2, 2], models[1]);
        Assert.Single(logs.Of(nameof(LogMessages.NotPublishedNotFinite)));
    }

    /// <summary>An invalid loss causes one warning, and the training loop continues.</summary>
    [Fact]
    public void An_invalid_loss_cancels_only_its_own_steps_exchange()
    {
        var logs = new RecordingLogs();
        float[][] models = [[1], [3]];
        using var mesh = VirtualMesh.Published(models, Pull with { Interpolation = "loss", LoggerFactory = logs });

        Assert.Equal(UpdateOutcome.Skipped, mesh.Step(0, models[0], double.NaN).Outcome);

        Assert.Equal((UpdateOutcome.Averaged, 2), (mesh.Step(0, models[0]).Outcome, models[0][0]));
        string problem = Assert.Single(logs.Of(nameof(LogMessages.FactorFailed)))["Text"];
        Assert.All(["NaN", "'loss'"], value => Assert.Contains(value, problem, StringComparison.Ordinal));
    }
}
