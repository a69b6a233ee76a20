using Dpwa.Replication;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Join;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.StateTransfer;

/// <summary>
/// Whoever has trained less takes over the model of whoever has trained more, at whatever moment the two meet. Each worker's
/// model is a number that its trainer never changes, so it shows whose model it has.
/// </summary>
public class ModelReplacementTests
{
    private const float Trained = 100;

    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("dpwa")]
    public void Workers_without_a_checkpoint_copy_the_model_of_those_that_have_one(string method)
    {
        VirtualCluster cluster = Cluster(4, method);
        Resume(cluster, worker: 0, clock: 600);
        Resume(cluster, worker: 1, clock: 610);

        Train(cluster, [0, 1, 2, 3], steps: 30);

        Assert.All(Models(cluster), model => Assert.Equal(Trained, model, 1e-3f));
    }

    [Fact]
    public void Fresh_workers_copy_the_model_of_a_trained_late_joiner()
    {
        VirtualCluster cluster = Cluster(4);
        Train(cluster, [1, 2, 3], steps: 20);
        Resume(cluster, worker: 0, clock: 600);

        Train(cluster, [0, 1, 2, 3], steps: 30);

        Assert.All(Models(cluster), model => Assert.Equal(Trained, model, 1e-3f));
    }

    /// <summary>Two workers may lag by 64 steps.</summary>
    [Theory]
    [InlineData(50, 15)]
    [InlineData(500, 20)]
    public void A_worker_that_fell_behind_in_the_same_training_is_averaged_unless_its_weights_are_stale(int lag, float expected)
    {
        VirtualCluster cluster = Cluster(2);
        Train(cluster, [0, 1], steps: 5);
        cluster.Freeze(0, true);
        cluster.Model(1).Values()[0] = 20;
        Train(cluster, [1], steps: lag);
        cluster.Model(0).Values()[0] = 10;
        cluster.Freeze(0, false);
        cluster.Run(TimeSpan.FromMinutes(1));

        Train(cluster, [0, 1], steps: 20);

        Assert.All(Models(cluster), model => Assert.Equal(expected, model, 1e-3f));
    }

    /// <summary>The model of a worker is then up to 49 steps newer than what its peers know of it.</summary>
    [Fact]
    public void With_rare_exchanges_workers_that_start_together_average()
    {
        VirtualCluster cluster = Cluster(2, change: o => o with { ExchangeEvery = 50 });
        (cluster.Model(0).Values()[0], cluster.Model(1).Values()[0]) = (10, 20);
        Train(cluster, [0], steps: 3);

        Train(cluster, [0, 1], steps: 300);

        Assert.All(Models(cluster), model => Assert.Equal(15, model, 1e-3f));
    }

    [Fact]
    public void Updates_to_fresh_weights_are_discarded_after_a_state_transfer()
    {
        VirtualCluster cluster = Cluster(2, change: o => o with { ExchangeEvery = 5 });
        Resume(cluster, worker: 0, clock: 600);
        for (int step = 0; step < 30; step++)
        {
            // The second worker learns 1 in each step until it has a trained model.
            if (cluster.Model(1).Values()[0] < Trained / 2)
                cluster.Model(1).Values()[0]++;
            Train(cluster, [0, 1], steps: 1);
        }

        Assert.All(Models(cluster), model => Assert.Equal(Trained, model));
    }

    [Fact]
    public void With_bootstrap_none_fresh_and_trained_models_are_averaged()
    {
        VirtualCluster cluster = Cluster(2, change: o => o with { Bootstrap = BootstrapSource.None });
        Resume(cluster, worker: 0, clock: 600);

        Train(cluster, [0, 1], steps: 20);

        Assert.All(Models(cluster), model => Assert.Equal(Trained / 2, model, 1e-3f));
    }

    [Fact]
    public void Network_faults_never_set_trained_workers_back()
    {
        int takenOver = 0;
        for (int seed = 1; seed <= 50; seed++)
        {
            VirtualCluster cluster = Cluster(3);
            cluster.Faults = random => new()
            {
                CutAt = random.Next(4) == 0 ? random.Next(2000) + 1 : long.MaxValue,
                DamagedAt = random.Next(4) == 0 ? random.Next(2000) : long.MaxValue,
                SilentFrom = random.Next(8) == 0 ? random.Next(2000) : long.MaxValue,
            };
            Resume(cluster, worker: 0, clock: 600);
            Resume(cluster, worker: 1, clock: 620);

            Train(cluster, [0, 1, 2], steps: 20);

            float[] models = [.. Models(cluster)];
            Assert.Equal([Trained, Trained], models[..2]);
            Assert.True(models[2] is 0 or Trained, $"{models[2]}");
            takenOver += models[2] == Trained ? 1 : 0;
        }

        Assert.InRange(takenOver, 40, 50);
    }

    [Fact]
    public void In_the_final_merge_a_barely_trained_worker_adopts_the_mean_of_its_peers()
    {
        VirtualCluster cluster = Cluster(3);
        Resume(cluster, worker: 0, clock: 600);
        Resume(cluster, worker: 1, clock: 600);
        Train(cluster, [0, 1], steps: 5);
        int merged = 0;
        for (int i = 0; i < 3; i++)
            cluster.FinalMerge(i, TimeSpan.FromSeconds(10), _ => merged++);

        cluster.Run(TimeSpan.FromSeconds(20));

        Assert.Equal(3, merged);
        Assert.All(Models(cluster), model => Assert.Equal(Trained, model, 1e-3f));
    }

    [Fact]
    public void Workers_that_trained_in_isolation_merge_their_progress()
    {
        VirtualCluster cluster = Cluster(2, change: o => o with { FetchProbability = 0 });
        (cluster.Model(0).Values()[0], cluster.Model(1).Values()[0]) = (900, 300);
        Train(cluster, [0], steps: 900);
        Train(cluster, [1], steps: 300);
        for (int i = 0; i < 2; i++)
            cluster.FinalMerge(i, TimeSpan.FromSeconds(10), _ => { });

        cluster.Run(TimeSpan.FromSeconds(20));

        Assert.All(Models(cluster), model => Assert.Equal(600, model));
    }

    /// <summary>As in a cross-validation, where the faster worker begins the next fold while the slower one still trains.</summary>
    [Fact]
    public void A_program_that_trains_one_model_after_another_does_not_mix_them()
    {
        using var mesh = VirtualMesh.Start(2);
        float[] slow = [1], next = [2], late = [4];
        Assert.Equal(UpdateOutcome.Averaged, mesh.Step([slow, [1]])[0].Outcome);
        Stop(1, [1]);
        for (int step = 0; step < 20; step++)
            mesh.Step([slow, next]);
        Assert.Equal((1, 2), (slow[0], next[0]));

        Stop(0, slow);
        Assert.Equal(UpdateOutcome.Averaged, mesh.Step([late, next])[0].Outcome);

        void Stop(int worker, float[] model)
        {
            mesh.Workers[worker].FinalMerge(model, 1, TimeSpan.Zero);
            mesh.Workers[worker].Dispose();
            mesh.Connect(worker);
        }
    }

    /// <summary>The calls on spans never wait for a copy before the first step, so the first messages must cause one.</summary>
    [Theory]
    [InlineData("gosgd", 0)]
    [InlineData("gosgd", 50)]
    [InlineData("sparse", 0)]
    [InlineData("ad-psgd", 0)]
    [InlineData("dpwa", 0)]
    public void A_worker_that_restarts_without_a_call_of_Bootstrap_does_not_set_the_others_back(string method, int stepsOfCheckpoint)
    {
        using var mesh = VirtualMesh.Start(4, GossipMethods.Options(method));
        float[][] models = [[Trained], [Trained], [Trained], [Trained]];
        CheckpointState? checkpoint = null;
        for (int step = 1; step <= 300; step++)
        {
            mesh.Step(models);
            if (step == stepsOfCheckpoint)
                checkpoint = mesh.Workers[3].Worker.Checkpoints.Capture().Value;
        }

        mesh.Workers[3].Dispose();
        models[3] = [0];
        mesh.Connect(3, isRestarted: true);
        if (checkpoint is not null)
            mesh.Workers[3].Worker.Checkpoints.Import(checkpoint);
        for (int step = 0; step < 60; step++)
            mesh.Step(models);

        Assert.All(models, model => Assert.Equal(Trained, model[0], 0.5));
    }

    private static VirtualCluster Cluster(
        int workers,
        string method = "ad-psgd",
        Func<DpwaOptions, DpwaOptions>? change = null
    ) => LateJoinTests.Cluster(workers, parameters: 3, change: o => (change?.Invoke(o) ?? o) with { Method = method });

    private static void Resume(VirtualCluster cluster, int worker, double clock)
    {
        cluster.Model(worker).Values().Fill(Trained);
        cluster[worker].Worker.Ledgers.Restore(new(clock, (long)clock), ledger: null);
    }

    private static void Train(VirtualCluster cluster, int[] workers, int steps)
    {
        for (int step = 0; step < steps; step++)
        {
            foreach (int worker in workers)
                cluster.UpdateSend(worker, 1);
            cluster.Run(TimeSpan.FromMilliseconds(20));
            foreach (int worker in workers)
                cluster.UpdateWait(worker, 1);
        }
    }

    private static IEnumerable<float> Models(VirtualCluster cluster) =>
        Enumerable.Range(0, cluster.Count).Select(i => cluster.Model(i).Values()[0]);
}
