using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runtime;

/// <summary>Tests the calls of one trainer in every order.</summary>
public class UpdateCallTests
{
    /// <summary>Only with a pull does <c>UpdateWait</c> wait for the whole exchange.</summary>
    private static readonly DpwaOptions Waiting = new() { Method = "dpwa" };

    private readonly float[][] _models = [[1, 2, 3], [5, 5, 5]];

    [Theory]
    [ClassData<EveryMethod>]
    public void UpdateWait_without_UpdateSend_is_skipped(string method)
    {
        using var mesh = VirtualMesh.Start(2, EveryMethod.Options(method));
        Assert.Equal(default(UpdateResult) with { Outcome = UpdateOutcome.Skipped }, mesh.Workers[0].UpdateWait(_models[0], 1));
        mesh.Step(0, _models[0]);
        Assert.Equal(UpdateOutcome.Skipped, mesh.Workers[0].UpdateWait(_models[0], 1).Outcome);
        Assert.Equal([1, 2, 3], _models[0]);
    }

    [Theory]
    [ClassData<PairwiseMethods>]
    public void A_step_that_is_not_drawn_asks_nobody_but_publishes(string method)
    {
        using var mesh = VirtualMesh.Start(2, new() { Method = method, FetchProbability = 0 });
        Assert.Equal(UpdateOutcome.Skipped, mesh.Step(0, _models[0]).Outcome);
        Assert.Equal(1, mesh.Workers[0].Clock);
        Assert.NotEqual(0, mesh.Workers[0].Status.SnapshotBytes);
    }

    /// <summary>The streams are opened whether a step is drawn or not.</summary>
    [Theory]
    [ClassData<OneWayMethods>]
    public void A_step_that_is_not_drawn_publishes_no_weights(string method)
    {
        float[][] models = [[1], [1]];
        using var mesh = VirtualMesh.Published(models, new() { Method = method, FetchProbability = 0 });
        for (int step = 0; step < 20; step++)
        {
            models[0][0] += 0.01f;
            Assert.All(mesh.Step(models), result => Assert.Equal(UpdateOutcome.Skipped, result.Outcome));
        }

        Assert.Equal(1, models[1][0]);
    }

    [Fact]
    public void UpdateSend_twice_keeps_the_exchange_under_way()
    {
        using var mesh = VirtualMesh.Published(_models);
        mesh.Workers[0].UpdateSend(_models[0], 1);

        Assert.Equal(UpdateOutcome.Averaged, mesh.Step(0, _models[0]).Outcome);

        Assert.Equal([3, 3.5f, 4], _models[0]);
        Assert.Equal(1, mesh.Workers[0].Peers[0].Exchanges);
    }

    [Fact]
    public void A_concurrent_call_throws_and_does_not_disturb_the_first()
    {
        using var mesh = VirtualMesh.Published(_models, Waiting);
        DpwaConnection node = mesh.Workers[0];
        node.UpdateSend(_models[0], 1);
        Exception?[] errors = [null];
        mesh.Cluster.After(TimeSpan.Zero, () =>
            errors = [Record.Exception(() => node.UpdateSend(_models[0], 1)), Record.Exception(() => node.UpdateWait(_models[0], 1))]);

        Assert.Equal(UpdateOutcome.Averaged, node.UpdateWait(_models[0], 1).Outcome);
        Assert.All(errors, error => Assert.IsType<InvalidOperationException>(error));
    }

    [Fact]
    public void Wrong_arguments_are_told_and_leave_the_connection_usable()
    {
        using var mesh = VirtualMesh.Start(2);
        DpwaConnection node = mesh.Workers[0];
        Assert.Throws<ArgumentException>(() => node.UpdateSend([], 1));
        mesh.Step(1, _models[1]);
        node.UpdateSend(_models[0], 1);
        Assert.Throws<ArgumentException>(() => node.UpdateSend(new float[4], 1));
        Assert.Throws<ArgumentException>(() => node.UpdateWait(new float[2], 1));
        Assert.Throws<InvalidOperationException>(() => node.UpdateSend(1));
        Assert.Throws<InvalidOperationException>(() => node.UpdateWait(1));
        mesh.Cluster.Run(VirtualMesh.Batch);

        UpdateResult result = node.UpdateWait(_models[0], 1);

        Assert.Equal((UpdateOutcome.Averaged, 0.5, 1), (result.Outcome, result.Factor, node.Status.Round));
        Assert.Equal([3, 3.5f, 4], _models[0]);
    }
}
