using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Reconciliation;

/// <summary>Work is discarded only for more work, and never in silence.</summary>
public class ModelReplacementTests
{
    [Fact]
    public void Three_workers_keep_their_model_when_they_meet_a_faster_one_that_was_alone()
    {
        using var training = new Scenario(4) { ByLabel = true, Network = Scenario.Partition(3, 3, from: 0, to: 300) };
        training[3].Slowdown = 0.85;
        training.Train(270);
        double before = training.Workers[..3].Min(worker => worker.Accuracy);
        training.Train(400, worker => worker.Rate = 0);

        Assert.InRange(training.WorstAccuracy, before - 0.03, 1);
        Assert.Equal([null, null, null], training.Workers[..3].Select(worker => worker.Decisions.StateTransferSource));
        Assert.InRange(training[3].Decisions.DiscardedSteps, 300, 800);
        LogEntry warning = Assert.Single(training[3].Logs.Lines, IsReplacement);
        warning.AssertIs(nameof(LogMessages.StepsDiscarded), ("Worker", "w4"), ("Peer", training[3].Decisions.StateTransferSource));
        Assert.Contains(warning, training.Warnings);
    }

    [Fact]
    public void A_late_worker_with_the_same_initial_weights_copies_without_a_warning()
    {
        using var training = new Scenario(3);
        training.Train(100, only: [0, 1]);
        training.Train(5);
        Assert.Single(training[2].Logs.Of(nameof(LogMessages.ModelCopied)));
        Assert.DoesNotContain(training.Workers.SelectMany(worker => worker.Logs.Lines), IsReplacement);
        Assert.Empty(training.Logged(nameof(LogMessages.DifferentInitialWeights)));
        Assert.Equal(0, training[2].Decisions.DiscardedSteps);
    }

    [Fact]
    public void Pretrained_weights_that_a_peer_replaces_are_a_warning()
    {
        using var training = new Scenario(2);
        training.Train(20, only: [1]);
        training[0].Initialize(seed: 7);
        training.Train(5);
        LogEntry warning = Assert.Single(training.Warnings, IsAboutInitialWeights);
        warning.AssertIs(nameof(LogMessages.InitialWeightsDiscarded), ("Worker", "w1"), ("Peer", "w2"));
    }

    [Theory]
    [InlineData("ad-psgd", ElementType.Float32)]
    [InlineData("ad-psgd", ElementType.BFloat16)]
    [InlineData("dpwa", ElementType.Float32)]
    [InlineData("gosgd", ElementType.Float64)]
    public void Workers_say_once_that_they_started_from_different_weights_however_little_they_differ(string method, ElementType type)
    {
        using var training = new Scenario(2) { Type = type, Options = new() { Method = method } };
        training[0].Segment(0)[0] ^= 1;
        training.Train(30);
        Assert.All(training.Workers, worker => Assert.Single(worker.Logs.Warnings, IsAboutInitialWeights));
    }

    /// <summary>The adapters note the weights when they are created.</summary>
    [Theory]
    [InlineData("both train a batch", 0)]
    [InlineData("both load the same", 0)]
    [InlineData("one loads", 2)]
    public void Loading_and_training_before_the_first_UpdateSend_are_distinguished(string change, int warnings)
    {
        using var training = new Scenario(2);
        foreach (ScenarioWorker worker in training.Workers)
        {
            worker.Initialize(seed: change == "both load the same" ? worker.Index : 1);
            training.Connect(worker);
            worker.Dpwa.WeightsLoaded();
            if (change == "both train a batch")
                worker.Learn();
            else if (change == "both load the same" || worker.Index == 0)
                worker.Initialize(seed: 7);
        }

        training.Train(10);
        Assert.Equal(warnings, training.Warnings.Count(IsAboutInitialWeights));
    }

    private static bool IsReplacement(LogEntry entry) =>
        entry.Event is nameof(LogMessages.StepsDiscarded) or nameof(LogMessages.InitialWeightsDiscarded)
            or nameof(LogMessages.WeightsWereStale);

    private static bool IsAboutInitialWeights(LogEntry entry) =>
        entry.Event is nameof(LogMessages.DifferentInitialWeights) or nameof(LogMessages.InitialWeightsDiscarded);
}
