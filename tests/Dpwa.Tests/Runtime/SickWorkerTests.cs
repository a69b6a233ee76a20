using Dpwa.Tests.Hostile;
using Dpwa.Tests.Support;
using Microsoft.Extensions.Time.Testing;

namespace Dpwa.Tests.Runtime;

/// <summary>
/// Tests gossip averaging with workers that no longer contribute. They do not harm the others, and recover if they can.
/// </summary>
public class SickWorkerTests
{
    private const int Limit = 60_000;
    private static readonly DpwaOptions Patient = GossipMethods.Options("ad-psgd") with { Timeout = TimeSpan.FromMinutes(1) };

    [Fact(Timeout = Limit)]
    public async Task A_worker_whose_parameters_become_NaN_continues_from_the_shared_state_and_says_so()
    {
        using var logs = new RecordingLogs();
        await using var mesh = Mesh.Start(2, Patient with { LoggerFactory = logs });
        float[][] models = [[1, 1, 1], [3, 3, 3]];
        while (models[0][0] != models[1][0])
            await Step();

        models[0][1] = float.NaN;
        models[0][2] = 100;
        UpdateResult sick = mesh.Nodes[0].UpdateWait(models[0], 1);

        Assert.True(sick.ModelWasReplaced);
        Assert.Equal([2, 2, 2], models[0]);
        Assert.Equal(1, mesh.Nodes[0].Status.ModelReplacements);
        Assert.StartsWith(
            "the parameters contain a NaN or an infinity: the shared state of the workers has replaced them; reset the optimizer's "
                + "momentum",
            Assert.Single(logs.Of(23)),
            StringComparison.Ordinal);
        for (int step = 0; step < 5; step++)
        {
            UpdateResult[] results = await Step();
            Assert.DoesNotContain(results, result => result.ModelWasReplaced);
        }

        Assert.Equal([2, 2, 2], models[0]);
        Assert.Equal([2, 2, 2], models[1]);
        Assert.Null(mesh.Nodes[1].Status.ModelReplacements);

        async Task<UpdateResult[]> Step()
        {
            for (int i = 0; i < 2; i++)
                mesh.Nodes[i].UpdateSend(models[i], 1);
            await Task.Delay(1);
            return [.. Enumerable.Range(0, 2).Select(i => mesh.Nodes[i].UpdateWait(models[i], 1))];
        }
    }

    /// <summary>A flipped bit in an exponent makes a number enormous, but it is still finite.</summary>
    [Fact(Timeout = Limit)]
    public async Task A_worker_with_a_flipped_bit_is_rejected_and_named_once()
    {
        using var logs = new RecordingLogs();
        await using var mesh = Mesh.Start(2, Patient with { LoggerFactory = logs });
        float[][] models = [[1, 1, 1], [1, 1, 1]];
        for (int averages = 0; averages < 20;)
            averages += (await Step()) is { Outcome: UpdateOutcome.Averaged } or { Incoming: not null } ? 1 : 0;

        models[0][1] = 1e30f;
        while (logs.Of(16).Count == 0)
            await Step();
        for (int step = 0; step < 20; step++)
            await Step();

        Assert.All(models[1], value => Assert.InRange(value, 0, 2));
        Assert.StartsWith(
            "the model of w1 is suddenly millions of times further away", Assert.Single(logs.Of(16)), StringComparison.Ordinal);

        async Task<UpdateResult> Step()
        {
            for (int i = 0; i < 2; i++)
                mesh.Nodes[i].UpdateSend(models[i], 1);
            await Task.Delay(1);
            models[0][0] += 0.001f;
            models[1][0] -= 0.001f;
            mesh.Nodes[0].UpdateWait(models[0], 1);
            return mesh.Nodes[1].UpdateWait(models[1], 1);
        }
    }

    /// <summary>After a NaN, the momentum of an optimizer is NaN too, so each later step is lost.</summary>
    [Fact(Timeout = Limit)]
    public async Task A_worker_that_loses_one_step_after_another_warns_again()
    {
        using var logs = new RecordingLogs();
        await using var mesh = Mesh.Start(1, Patient with { LoggerFactory = logs });
        float[] model = [1];
        mesh.Nodes[0].UpdateSend(model, 1);
        for (int step = 0; step < 50; step++)
        {
            Assert.Equal(step >= 20, logs.Of(31).Any());
            model[0] = float.NaN;
            mesh.Nodes[0].UpdateWait(model, 1);
            mesh.Nodes[0].UpdateSend(model, 1);
        }

        Assert.StartsWith("the last 20 steps were all lost", Assert.Single(logs.Of(31)), StringComparison.Ordinal);
    }

    /// <summary>Nothing can replace a model that was never finite. The worker shares it as soon as it is.</summary>
    [Fact(Timeout = Limit)]
    public async Task A_worker_that_begins_with_NaN_shares_nothing_until_its_parameters_are_finite()
    {
        await using var mesh = Mesh.Start(2, Patient);
        float[] sick = [float.NaN], well = [5];
        for (int step = 0; step < 5; step++)
        {
            mesh.Nodes[0].UpdateSend(sick, 1);
            mesh.Nodes[1].UpdateSend(well, 1);
            await Task.Delay(1);
            Assert.False(mesh.Nodes[0].UpdateWait(sick, 1).ModelWasReplaced);
            mesh.Nodes[1].UpdateWait(well, 1);
        }

        Assert.Equal(5, well[0]);
        sick[0] = 1;
        while (sick[0] != 3 || well[0] != 3)
        {
            mesh.Nodes[0].UpdateSend(sick, 1);
            mesh.Nodes[1].UpdateSend(well, 1);
            await Task.Delay(1);
            mesh.Nodes[0].UpdateWait(sick, 1);
            mesh.Nodes[1].UpdateWait(well, 1);
        }
    }

    /// <summary>
    /// The worker's clock stands still, so nothing can time out. If the trainer waited at all, it would wait forever.
    /// </summary>
    [Fact(Timeout = Limit)]
    public async Task The_trainer_does_not_wait_for_peers_that_are_silent()
    {
        await using var first = new HostilePeer(visit => visit.Stall());
        await using var second = new HostilePeer(visit => visit.Stall());
        var time = new FakeTimeProvider();
        var node = new DpwaConnection(
            "w1", GossipMethods.Options("ad-psgd") with { Nodes = [new("w1", "127.0.0.1", 0)], TimeProvider = time });
        node.AddPeer(first.Node);
        node.AddPeer(second.Node with { Name = "other" });
        float[] model = new float[1000];
        for (int step = 1; step <= 200; step++)
        {
            node.UpdateSend(model, 1);
            model.AsSpan().Fill(step);
            UpdateResult result = node.UpdateWait(model, 1);
            Assert.Equal(UpdateOutcome.InProgress, result.Outcome);
        }

        Assert.All(model, value => Assert.Equal(200, value));
        Task leaves = node.DisposeAsync().AsTask();
        while (!leaves.IsCompleted)
        {
            time.Advance(TimeSpan.FromSeconds(1));
            await Task.Delay(1, TestContext.Current.CancellationToken);
        }
    }
}
