using Dpwa.Monitoring;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Methods;

/// <summary>The method that <c>auto</c> means, and the model that a joining worker starts from.</summary>
public class MethodChoiceTests
{
    [Theory]
    [InlineData(0.05, 0.001, 0)]
    [InlineData(0.05, 0.15, 0)]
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
        run.Connect(limited, static options => options with { MaxUpload = 1000 });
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
        run.Connect(0, options => options with { MaxUpload = limitOfJoiner });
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
        run.Connect(0);
        run.Connect(1, options => options with { Method = named });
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
