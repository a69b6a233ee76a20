using Dpwa.Monitoring;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Training;

/// <summary>Tests that a worker fails if the run rejects it, and that it harms nobody else.</summary>
public sealed class RejectionTests
{
    private const int Samples = 2400;

    private readonly List<int> _read = [];

    [Theory]
    [InlineData(1, 0, Samples + 1, 1, "w1 at virtual:1 .*2,400 samples.* 2,401")]
    [InlineData(1, 0, Samples, 50, "w1 at virtual:1 .*1 epoch.* 50 epochs")]
    [InlineData(0, 150, Samples, 50, "w2 at virtual:2 .*1 epoch.* 50 epochs")]
    public void The_later_of_two_workers_with_different_plans_fails_before_its_first_step(
        int rejected, int after, int samples, int epochs, string difference)
    {
        using var training = new Scenario(2);
        ScenarioWorker first = training[1 - rejected];
        training.StartLoop(first, OneEpoch, _read.AddRange);
        training.RunUntil(() => first.Step > after);
        training.Connect(training[rejected]);

        Assert.Matches(difference, ErrorOf(() => training[rejected].Dpwa.Batches(samples, 8, epochs).First()));

        training.RunLoops();
        Assert.Equal((Samples, true), (_read.Distinct().Count(), first.Merged!.Saves));
    }

    [Fact]
    public void The_error_names_the_tensor_that_differs()
    {
        using var training = new Scenario(2);
        training.StartLoop(training[0], OneEpoch);
        training.RunUntil(() => training[0].Step > 0);
        using DpwaConnection other = training.Cluster.Connect(1, new ScenarioWorker(new(2) { Type = ElementType.Float16 }, 1));

        Assert.Matches("another model: tensor .*float16.* here", ErrorOf(() => OneEpoch(other).First()));
    }

    [Fact]
    public void A_worker_that_has_trained_for_a_while_only_warns()
    {
        using var training = new Scenario(2) { Network = Scenario.Partition(0, 0, from: 0, to: 700) };
        training.StartLoop(training[0], dpwa => dpwa.Steps(600));
        training.StartLoop(training[1], dpwa => dpwa.Steps(700));
        training.RunLoops();

        Assert.All(training.Workers, worker => Assert.NotEmpty(worker.Logs.Of(nameof(LogMessages.PeerIsInOtherRun))));
        Assert.All(training.Workers, worker => Assert.Equal(RunOutcome.Completed, worker.Merged!.Summary.Outcome));
    }

    [Fact]
    public void Replacements_that_start_their_program_from_the_top_do_not_feed_its_second_training()
    {
        using Scenario training = InSecondTraining();
        Array.ForEach(training.Workers[1..], worker => training.Connect(worker, isRestarted: true));
        training.RunUntil(() => training[0].Step > 250);

        Assert.All(training.Workers[1..], worker =>
            Assert.Matches("w1 .* training 2 .* training 1", ErrorOf(() => OneEpoch(worker.Dpwa).Count(_ => Step(worker)))));

        training.RunLoops();
        Assert.Equal(Samples, _read.Distinct().Count());
    }

    [Fact]
    public void A_replacement_joins_the_second_training_from_its_checkpoint()
    {
        using var folder = new TemporaryFolder();
        using Scenario training = InSecondTraining();
        DpwaCheckpoint.Save(folder["checkpoint"], training[0].Dpwa);
        training.Connect(training[1], isRestarted: true);
        training.RunUntil(() => training[0].Step > 200);

        DpwaCheckpoint.Load(folder["checkpoint"], training[1].Dpwa);
        training.StartLoop(training[1], OneEpoch, _read.AddRange);
        training.RunLoops();

        Assert.Equal(Samples, _read.Distinct().Count());
        Assert.Equal(Contribution.Merged, training[0].Merged!.Summary.Workers[1].Contribution);
    }

    private static IEnumerable<int[]> OneEpoch(DpwaConnection dpwa) => dpwa.Batches(Samples, 8, epochs: 1);

    private static string ErrorOf(Func<object> loop) => Assert.Throws<DpwaConfigurationException>(loop).Message;

    private static bool Step(ScenarioWorker worker)
    {
        worker.Dpwa.UpdateSend(1);
        worker.Dpwa.UpdateWait(1);
        return true;
    }

    /// <summary>Returns a run of whose three workers only the first is left.</summary>
    private Scenario InSecondTraining()
    {
        var training = new Scenario(3);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, OneEpoch));
        training.RunLoops();
        training.Cluster.Kill(1);
        training.Cluster.Kill(2);
        training[0].Dpwa.Dispose();
        training.Connect(training[0]);
        training.StartLoop(training[0], OneEpoch, _read.AddRange);
        training.RunUntil(() => _read.Count >= 160);
        return training;
    }
}
