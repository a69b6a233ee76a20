using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hosting;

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
    public void A_step_skipped_by_fetch_probability_still_publishes(string method)
    {
        using var mesh = VirtualMesh.Start(2, new() { Method = method, FetchProbability = 0 });
        Assert.Equal(UpdateOutcome.Skipped, mesh.Step(0, _models[0]).Outcome);
        Assert.Equal(1, mesh.Workers[0].Clock);
        Assert.NotEqual(0, mesh.Workers[0].Status.SnapshotBytes);
    }

    /// <summary>The streams are opened whether a step is drawn or not.</summary>
    [Theory]
    [ClassData<OneWayMethods>]
    public void A_skipped_step_publishes_no_weights(string method)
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
        DpwaConnection worker = mesh.Workers[0];
        worker.UpdateSend(_models[0], 1);
        Exception?[] errors = [null];
        mesh.Cluster.After(TimeSpan.Zero, () =>
            errors = [Record.Exception(() => worker.UpdateSend(_models[0], 1)), Record.Exception(() => worker.UpdateWait(_models[0], 1))]);

        Assert.Equal(UpdateOutcome.Averaged, worker.UpdateWait(_models[0], 1).Outcome);
        Assert.All(errors, error => Assert.IsType<InvalidOperationException>(error));
    }

    [Fact]
    public void Invalid_arguments_throw_and_leave_the_connection_usable()
    {
        using var mesh = VirtualMesh.Start(2);
        DpwaConnection worker = mesh.Workers[0];
        Assert.Throws<ArgumentException>(() => worker.UpdateSend([], 1));
        mesh.Step(1, _models[1]);
        worker.UpdateSend(_models[0], 1);
        Assert.Throws<ArgumentException>(() => worker.UpdateSend(new float[4], 1));
        Assert.Throws<ArgumentException>(() => worker.UpdateWait(new float[2], 1));
        Assert.Throws<InvalidOperationException>(() => worker.UpdateSend(1));
        Assert.Throws<InvalidOperationException>(() => worker.UpdateWait(1));
        mesh.Cluster.Run(VirtualMesh.Batch);

        UpdateResult result = worker.UpdateWait(_models[0], 1);

        Assert.Equal((UpdateOutcome.Averaged, 0.5, 1), (result.Outcome, result.Factor, worker.Status.Step));
        Assert.Equal([3, 3.5f, 4], _models[0]);
    }
}
