using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods;

/// <summary>The method that <c>auto</c> means, and the model that a joining worker starts from.</summary>
public class AutoMethodTests
{
    [Theory]
    [InlineData("127.0.0.1", "localhost", "", false)]
    [InlineData("pc1", "PC1", "", false)]
    [InlineData("pc1", "pc2", "", true)]
    [InlineData("127.0.0.1", "pc2", "", true)]
    [InlineData("127.0.0.1", "127.0.0.1, listen_port: 3", "", true)]
    [InlineData("127.0.0.1", "127.0.0.1, listen_port: 2", "", false)]
    [InlineData("127.0.0.1", "127.0.0.1", "transport: tcp", true)]
    [InlineData("127.0.0.1", "127.0.0.1", "max_upload: 100", true)]
    [InlineData("127.0.0.1", "127.0.0.1", "discovery: {gossip: 3}", true)]
    [InlineData("pc1", "pc2", "discovery: {gossip: 65}", false)]
    [InlineData("pc1", "pc2", "transport: shared_memory", false)]
    public void Auto_means_sparse_gossip_unless_the_settings_rule_it_out_or_name_one_machine(
        string first, string second, string setting, bool isSparse)
    {
        var options = DpwaOptions.Parse(
            $"workers: [{{name: w1, port: 1, host: {first}}}, {{name: w2, port: 2, host: {second}}}]\n{setting}");

        Assert.Equal(isSparse ? "sparse" : "ad-psgd", GossipMethods.Resolve(options, modelBytes: 49_999_999));
        Assert.Equal(GossipMethods.MayUseSparse(options) ? "sparse" : "ad-psgd", GossipMethods.Resolve(options, modelBytes: 50_000_000));
    }

    [Theory]
    [InlineData(2, 0.5, false, 1)]
    [InlineData(4, 0.25, false, 1)]
    [InlineData(4, 1.2, false, 0)]
    [InlineData(4, 1.2, true, 1)]
    [InlineData(4, 4, true, 0)]
    public void Sparse_gossip_names_AD_PSGD_once_on_a_fast_network(int workers, double stepsPerModel, bool hasOwnData, int lines)
    {
        using var run = new NoisyQuadratic(workers) { Network = NoisyQuadratic.Links(stepsPerModel) with { Latency = 0.00005 } };
        foreach (NoisyQuadratic.Worker worker in run.Workers)
        {
            run.Connect(worker);
            if (hasOwnData)
                worker.Dpwa.Worker.BeginPlan(new PlanRequest(DataKind.Own, LengthUnit.Epochs, Length: 1, Samples: 1000, Batch: 1));
        }

        run.Train(150);

        AssertMethod("sparse", run);
        Assert.All(run.Workers, worker => Assert.Equal(lines, worker.Logs.Of(nameof(LogMessages.NetworkIsFast)).Length));
    }

    /// <summary>With a model this small, heartbeats and headers take about half of the link.</summary>
    [Theory]
    [InlineData(128, 0)]
    [InlineData(800, 1)]
    public void Sparse_gossip_warns_once_of_a_link_that_is_too_slow_for_the_model(double stepsPerModel, int lines)
    {
        using var run = new NoisyQuadratic(2) { Options = new() { Method = "sparse" }, Network = NoisyQuadratic.Links(stepsPerModel) };
        run.Train(1200);

        Assert.All(run.Workers, worker => Assert.Equal(lines, worker.Logs.Of(nameof(LogMessages.LinkIsSlow)).Length));
    }

    [Fact]
    public void Fast_neighbors_on_the_same_machine_do_not_hide_a_slow_network()
    {
        using var run = new NoisyQuadratic(5) { Network = NoisyQuadratic.Links(3) with { Latency = 0.00005, WorkersPerHost = 4 } };
        run.Train(150);

        Assert.Empty(run.Workers.SelectMany(worker => worker.Logs.Of(nameof(LogMessages.NetworkIsFast))));
    }

    [Theory]
    [InlineData(false, 1)]
    [InlineData(true, 0)]
    public void If_no_swap_ends_in_time_the_only_advice_is_sparse_gossip_where_that_can_run(bool hasRule, int lines)
    {
        var options = new DpwaOptions { Method = "ad-psgd", Rule = hasRule ? new RandomRule() : null };
        using var run = new NoisyQuadratic(2) { Options = options, Network = NoisyQuadratic.Links(400) };
        run.Train(1200);

        Assert.All(run.Workers, worker => Assert.Equal(lines, worker.Logs.Of(nameof(LogMessages.SwapsAreSlow)).Length));
        Assert.NotEmpty(run.Warnings);
        Assert.DoesNotContain("'timeout_ms'", string.Concat(run.Workers.SelectMany(worker => worker.Logs.Lines)));
    }

    [Theory]
    [InlineData(0.05, 0.001, 0)]
    [InlineData(0.05, 0.15, 0)]
    [InlineData(1.5, 0.001, 0)]
    [InlineData(2.5, 0.001, 1)]
    [InlineData(16, 0.001, 1)]
    public void The_link_never_changes_the_method_but_a_slow_one_is_named(double stepsPerModel, double latency, int lines)
    {
        using var run = new NoisyQuadratic(2) { Options = new(), Network = NoisyQuadratic.Links(stepsPerModel) with { Latency = latency } };
        run.Train(150);

        AssertMethod("ad-psgd", run);
        Assert.All(run.Workers, worker => Assert.Equal(lines, worker.Logs.Of(nameof(LogMessages.SwapsAreSlow)).Length));
    }

    [Fact]
    public void Workers_whose_settings_mean_different_methods_keep_them_and_name_both()
    {
        using var run = new NoisyQuadratic(2) { Options = new() };
        run.Connect(run[0], run.Options with { MaxUpload = 1000 });
        run.Train(50);

        Assert.Equal(["sparse", "ad-psgd"], run.Workers.Select(worker => worker.Decisions.Method));
        Assert.Contains("uses the method ad-psgd, but this worker uses sparse", string.Concat(run[0].Logs.Lines), StringComparison.Ordinal);
        Assert.Contains("uses the method sparse, but this worker uses ad-psgd", string.Concat(run[1].Logs.Lines), StringComparison.Ordinal);
    }

    [Fact]
    public void A_replacement_without_the_method_of_the_run_is_told_what_to_pass()
    {
        using var fleet = new RelayedFleet(2, method: "ad-psgd");
        PollingWorker trainer = fleet.Start(1);
        fleet.RunUntil(() => trainer.StepsTaken > 100);

        PollingWorker refused = fleet.Start(0, options => options with { Method = "auto", MaxUpload = 1000 });
        fleet.RunUntil(() => refused.Error is not null);
        Assert.Matches("uses the method ad-psgd, but this worker uses sparse.*pass '--method ad-psgd'", refused.Error);
        Assert.Equal(0, refused.StepsTaken);

        fleet.Cluster.Kill(refused.Rank);
        PollingWorker replacement = fleet.Start(0);
        fleet.RunUntil(() => replacement.StepsTaken > 0);
        Assert.True(replacement.FirstWeights![1] > 50);
        Assert.Null(trainer.Error);
    }

    [Fact]
    public void A_kept_run_continues_with_the_method_of_the_settings()
    {
        using var fleet = new RelayedFleet(2, method: "ad-psgd");
        fleet.StartAll();
        fleet.RunUntil(() => fleet.Saved.ContainedSteps > 200);
        fleet.LoseAll();

        PollingWorker[] next = fleet.StartAll(options => options with { Method = "auto", MaxUpload = 1000 });
        fleet.RunUntil(() => next.All(worker => worker.HasEnded));

        Assert.All(next, worker => Assert.Equal(("sparse", null), (worker.Dpwa.Status.Decisions.Method, worker.Error)));
        Assert.All(next, worker => Assert.True(worker.FirstWeights![1] > 25));
    }

    [Theory]
    [InlineData("sparse", null, "ad-psgd")]
    [InlineData("ad-psgd", 1000.0, "sparse")]
    public void A_resume_has_the_method_of_the_settings_and_not_that_of_the_checkpoint(string saved, double? maxUpload, string method)
    {
        using var folder = new TemporaryFolder();
        string checkpoint = Path.Combine(folder.Location, "checkpoint");
        using (var first = new NoisyQuadratic(2) { Options = new() { Method = saved } })
        {
            first.Train(20);
            DpwaCheckpoint.Save(checkpoint, first[0].Dpwa);
        }

        using var run = new NoisyQuadratic(2) { Options = new() { MaxUpload = maxUpload } };
        Array.ForEach(run.Workers, worker => run.Connect(worker));
        Array.ForEach(run.Workers, worker => DpwaCheckpoint.Load(checkpoint, worker.Dpwa));
        run.Train(5);

        AssertMethod(method, run);
    }

    [Theory]
    [InlineData("sparse")]
    [InlineData("ad-psgd")]
    public void Workers_that_join_together_all_start_from_the_trained_model(string method)
    {
        using var run = new NoisyQuadratic(8) { Options = new() { Method = method } };
        run.Train(400, only: [3]);
        run.Train(1);

        Assert.InRange(run.WorstLoss, 0, NoisyQuadratic.LossAlone(350));
    }

    private static void AssertMethod(string method, NoisyQuadratic run) =>
        Assert.All(run.Workers, worker => Assert.Equal(method, worker.Decisions.Method));
}
