using Dpwa.Tests.Configuration;

namespace Dpwa.Tests.Methods;

/// <summary>The public base class, with methods that a user could write, and with GoSGD.</summary>
public class OneWayMethodTests
{
    [Fact]
    public void A_custom_method_gets_visits_and_messages_and_the_engine_ends_its_run()
    {
        using var run = new NoisyQuadratic(3) { Options = new() { CustomMethod = static () => new HalfwayAveraging() } };
        run.Train(100);

        Assert.All(run.Workers, worker => Assert.Equal(nameof(HalfwayAveraging), worker.Decisions.Method));
        Assert.InRange(run.Spread, 0, 0.02);
        Assert.InRange(run.WorstLoss, 0, NoisyQuadratic.LossAlone(100));
        Assert.All(run.Merge(), result => Assert.Equal(2, result.Merged));
        Assert.Equal(0, run.Spread);
    }

    [Fact]
    public void The_guide_shows_that_method()
    {
        string source = File.ReadAllText(Configs.RepositoryFile("tests", "Dpwa.Tests", "Methods", $"{nameof(HalfwayAveraging)}.cs"));
        string guide = File.ReadAllText(Configs.RepositoryFile("docs", "methods.md"));
        Assert.Contains(source[source.IndexOf("internal class", StringComparison.Ordinal)..], guide, StringComparison.Ordinal);
    }

    [Fact]
    public void An_exception_of_a_method_is_thrown_by_UpdateWait()
    {
        using var run = new NoisyQuadratic(2) { Options = new() { CustomMethod = static () => new Throwing() } };
        Assert.Contains("my mistake", Assert.ThrowsAny<Exception>(() => run.Train(20)).ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void Workers_with_different_methods_do_not_mix_and_say_why()
    {
        using var run = new NoisyQuadratic(2);
        run.Connect(1, static options => options with { Method = GossipMethods.GoSgd });
        run.Train(50);

        Assert.Equal(NoisyQuadratic.LossAlone(50), run[0].Loss);
        Assert.Contains("method", Assert.Single(run[0].Logs.Warnings).ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void GoSGD_converges_to_the_mean_of_the_models()
    {
        using var run = new NoisyQuadratic(4) { Options = new() { Method = GossipMethods.GoSgd, Bootstrap = BootstrapSource.None } };
        foreach (NoisyQuadratic.Worker worker in run.Workers)
        {
            worker.Rate = 0;
            Array.Fill(worker.Weights, worker.Index * worker.Index);
        }

        run.Train(100);

        Assert.All(run.Workers.SelectMany(worker => worker.Weights), weight => Assert.Equal(3.5, weight, 0.001));
    }

    private sealed class Throwing : HalfwayAveraging
    {
        public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message) =>
            throw new InvalidOperationException("my mistake");
    }
}
