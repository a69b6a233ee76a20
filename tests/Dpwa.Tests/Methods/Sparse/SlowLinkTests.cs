using Dpwa.Simulation;
using Dpwa.Training;

namespace Dpwa.Tests.Methods.Sparse;

/// <summary>Tests how sparse gossip adapts to a link on which the workers can publish only a few weights.</summary>
public class SlowLinkTests
{
    private const int Workers = 4;

    // A long timeout makes the heartbeats rare, which would fill so slow a link.
    private static readonly DpwaOptions Sparse = new() { Method = GossipMethods.Sparse, Timeout = TimeSpan.FromMinutes(1) };

    [Theory]
    [InlineData(0.048, 0, 4)]
    [InlineData(0.012, 0, 4)]
    [InlineData(0.006, 0.45, 8)]
    [InlineData(0.003, 0.9, 16)]
    [InlineData(0, 2.7, 16)]
    public void The_lead_and_the_interval_follow_from_the_share_that_the_links_allow(double share, double lead, int interval)
    {
        var link = new LinkShortfall();
        for (int round = 0; round < 400; round++)
            link.Record(share);
        Assert.Equal(lead, link.Lead, 1e-6);
        Assert.Equal(interval, link.VisitInterval);
    }

    [Fact]
    public void A_short_stall_of_a_fast_link_changes_nothing()
    {
        var link = new LinkShortfall();
        for (int round = 0; round < 5; round++)
            link.Record(0);
        Assert.Equal((0, 4), (link.Lead, link.VisitInterval));
    }

    [Theory]
    [InlineData(32, 3.5, 4.5)]
    [InlineData(512, 8, 16.5)]
    public void Visits_are_rarer_on_a_slow_link_without_a_warning(double stepsPerModel, double low, double high)
    {
        using var run = new NoisyQuadratic(Workers) { Options = Sparse, Network = NoisyQuadratic.Links(stepsPerModel) };
        run.Train(200);
        Assert.InRange(run[0].Decisions.StepsPerVisit, low, high);
        Assert.Empty(run.Warnings);
    }

    [Theory]
    [InlineData(32, OptimizerKind.Adam, 1, null, 2, 2)]
    [InlineData(512, OptimizerKind.Adam, 1, null, 1, 1.5)]
    [InlineData(512, OptimizerKind.Adam, Workers, null, 1, 1)]
    [InlineData(512, OptimizerKind.Adam, 1, 3.0, 3, 3)]
    [InlineData(512, OptimizerKind.Sgd, 1, null, 2, 2)]
    public void The_lead_replaces_only_what_the_formula_adds_to_the_rate_of_Adam(
        double stepsPerModel, OptimizerKind kind, int split, double? given, double low, double high) =>
        Assert.InRange(Train(stepsPerModel, kind, split, given).Factor, low, high);

    [Fact]
    public void With_the_lead_the_same_steps_take_the_model_further()
    {
        double withLead = Train(512, OptimizerKind.Adam, split: 1, givenFactor: null).Loss;
        double without = Train(512, OptimizerKind.Adam, split: 1, givenFactor: 2).Loss;
        Assert.True(withLead < 0.95 * without, $"{withLead}, and {without} without the lead");
    }

    /// <summary>Trains workers that ask for the factor of their learning rate, but do not apply it.</summary>
    private static (double Loss, double Factor) Train(double stepsPerModel, OptimizerKind kind, int split, double? givenFactor)
    {
        var settings = new TrainingSettings
        {
            Options = Sparse with { LearningRateFactor = givenFactor },
            Network = NoisyQuadratic.Links(stepsPerModel),
            Gpu = true,
        };
        NoisyQuadratic.Worker[] models = [.. Enumerable.Range(0, Workers).Select(rank => new NoisyQuadratic.Worker(rank))];
        double factor = 0;
        TrainingSimulation simulation = null!;
        simulation = new(settings, [.. models.Select(model => new VirtualTrainer(model, () => Step(model)))]);
        simulation.Advance(200);
        return (models[0].Loss, factor);

        double Step(NoisyQuadratic.Worker model)
        {
            factor = simulation.Scale(model.Index, kind, slope: null, progress: 0.5, split, ownDataSize: 0).LearningRate;
            model.Rate = 0.002f;
            model.NoiseLevel = 1;
            model.Learn();
            return 1;
        }
    }
}
