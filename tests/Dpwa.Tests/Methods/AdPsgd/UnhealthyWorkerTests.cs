using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.AdPsgd;

/// <summary>
/// Tests gossip averaging with workers that no longer contribute. They do not harm the others, and recover if they can.
/// </summary>
public class UnhealthyWorkerTests
{
    [Fact]
    public void A_worker_whose_parameters_become_NaN_continues_from_the_shared_state_and_says_so()
    {
        using var logs = new RecordingLogs();
        using var mesh = VirtualMesh.Start(2, new() { LoggerFactory = logs });
        float[][] models = [[1, 1, 1], [3, 3, 3]];
        mesh.Step(models);

        models[0][1] = float.NaN;
        models[0][2] = 100;
        UpdateResult sick = mesh.Workers[0].UpdateWait(models[0], 1);

        Assert.True(sick.ModelWasReplaced);
        Assert.Equal([2, 2, 2], models[0]);
        Assert.Equal(1, mesh.Workers[0].Status.ModelReplacements);
        string remedy = Assert.Single(logs.Of(nameof(LogMessages.ModelNotFinite)))["Remedy"];
        Assert.Contains(nameof(UpdateResult.ModelWasReplaced), remedy, StringComparison.Ordinal);
        for (int step = 0; step < 5; step++)
            Assert.DoesNotContain(mesh.Step(models), result => result.ModelWasReplaced);

        Assert.Equal([2, 2, 2], models[0]);
        Assert.Equal([2, 2, 2], models[1]);
        Assert.Null(mesh.Workers[1].Status.ModelReplacements);
    }

    /// <summary>A flipped bit in an exponent makes a number enormous, but it is still finite.</summary>
    [Fact]
    public void A_worker_with_a_flipped_bit_is_rejected_and_named_once()
    {
        using var logs = new RecordingLogs();
        using var mesh = VirtualMesh.Start(2, new() { LoggerFactory = logs });
        float[][] models = [[1, 1, 1], [1, 1, 1]];
        Train(steps: 20);

        models[0][1] = 1e30f;
        Train(steps: 20);

        Assert.All(models[1], value => Assert.InRange(value, 0, 2));
        Assert.Matches("w1 .*millions", Assert.Single(logs.Of(nameof(LogMessages.PeerRejected)))["Why"]);

        void Train(int steps)
        {
            for (int step = 0; step < steps; step++)
            {
                models[0][0] += 0.001f;
                models[1][0] -= 0.001f;
                mesh.Step(models);
            }
        }
    }

    /// <summary>After a NaN, the momentum of an optimizer is NaN too, so each later step is lost.</summary>
    [Fact]
    public void A_worker_that_loses_one_step_after_another_warns_again()
    {
        using var logs = new RecordingLogs();
        using var mesh = VirtualMesh.Start(1, new() { LoggerFactory = logs });
        float[] model = [1];
        mesh.Workers[0].UpdateSend(model, 1);
        for (int step = 0; step < 50; step++)
        {
            Assert.Equal(step >= 20, logs.Of(nameof(LogMessages.StepsAreLost)).Length > 0);
            model[0] = float.NaN;
            mesh.Workers[0].UpdateWait(model, 1);
            mesh.Workers[0].UpdateSend(model, 1);
        }

        Assert.Equal("20", Assert.Single(logs.Of(nameof(LogMessages.StepsAreLost)))["Count"]);
    }

    /// <summary>Nothing can replace a model that was never finite. The worker shares it as soon as it is.</summary>
    [Fact]
    public void A_worker_that_begins_with_NaN_shares_nothing_until_its_parameters_are_finite()
    {
        using var mesh = VirtualMesh.Start(2);
        float[][] models = [[float.NaN], [5]];
        for (int step = 0; step < 5; step++)
            Assert.False(mesh.Step(models)[0].ModelWasReplaced);
        Assert.Equal(5, models[1][0]);

        models[0][0] = 1;
        mesh.Step(models);

        Assert.Equal([[3], [3]], models);
    }

    [Fact]
    public void The_trainer_does_not_wait_for_peers_that_are_silent()
    {
        float[] model = [0];
        using var mesh = VirtualMesh.Published([model, [0], [0]]);
        mesh.Cluster.Freeze(1, true);
        mesh.Cluster.Freeze(2, true);
        for (int step = 1; step <= 200; step++)
        {
            model[0]++;
            Assert.Equal((TimeSpan.Zero, step), (mesh.Step(0, model).Waited, model[0]));
        }

        Assert.Equal(200 * VirtualMesh.Batch, mesh.Cluster.Now);
        Assert.All(mesh.Workers[0].Peers, peer => Assert.Equal(FailureKind.TimedOut, peer.LastFailure));
    }
}
