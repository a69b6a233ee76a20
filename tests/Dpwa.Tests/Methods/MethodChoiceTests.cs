using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Methods;

/// <summary>The method that <c>auto</c> means, and the model that a joining worker starts from.</summary>
public class MethodChoiceTests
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
    [InlineData("pc1", "pc2", "topology: hosts", false)]
    [InlineData("pc1", "pc2", "transport: shared_memory", false)]
    public void Auto_means_sparse_gossip_unless_the_settings_rule_it_out_or_name_one_machine(
        string first, string second, string setting, bool isSparse)
    {
        var options = DpwaOptions.Parse(
            $"workers: [{{name: w1, port: 1, host: {first}}}, {{name: w2, port: 2, host: {second}}}]\n{setting}");

        Assert.Equal(isSparse, MethodChoice.PrefersSparse(options, modelBytes: 49_999_999));
        Assert.Equal(MethodChoice.MayUseSparse(options), MethodChoice.PrefersSparse(options, modelBytes: 50_000_000));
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
    [InlineData(Topology.Random, 1)]
    [InlineData(Topology.Hosts, 0)]
    public void If_no_swap_ends_in_time_the_only_advice_is_sparse_gossip_where_that_can_run(Topology topology, int lines)
    {
        var options = new DpwaOptions { Method = "ad-psgd", Topology = topology };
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

    [Theory]
    [InlineData(0, "sparse")]
    [InlineData(1, "ad-psgd")]
    public void Of_workers_that_start_together_the_lowest_rank_chooses(int limited, string method)
    {
        using var run = new NoisyQuadratic(3) { Options = new() };
        run.Connect(run[limited], run.Options with { MaxUpload = 1000 });
        run.Train(5, only: [2, 1, 0]);

        AssertMethod(method, run);
    }

    [Theory]
    [InlineData(1000.0, null, "sparse")]
    [InlineData(null, 1000.0, "ad-psgd")]
    public void A_joiner_takes_the_method_of_the_run_even_with_a_lower_rank(double? limitOfRun, double? limitOfJoiner, string method)
    {
        using var run = new NoisyQuadratic(2) { Options = new() { MaxUpload = limitOfRun } };
        run.Train(100, only: [1]);
        run.Connect(run[0], run.Options with { MaxUpload = limitOfJoiner });
        run.Train(20);

        AssertMethod(method, run);
        Assert.InRange(run[0].Loss / run[1].Loss, 0.9, 1.1);
    }

    [Theory]
    [InlineData("auto", "sparse")]
    [InlineData("ad-psgd", "ad-psgd")]
    public void A_resume_keeps_the_method_unless_a_worker_names_another(string named, string method)
    {
        using var folder = new TemporaryFolder();
        string checkpoint = Path.Combine(folder.Location, "checkpoint");
        using (var first = new NoisyQuadratic(2))
        {
            first.Train(20);
            DpwaCheckpoint.Save(checkpoint, first[0].Dpwa);
        }

        using var run = new NoisyQuadratic(2) { Options = new() };
        run.Connect(run[0]);
        run.Connect(run[1], run.Options with { Method = named });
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
