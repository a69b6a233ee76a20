using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runs;

/// <summary>Tests who copies whom after an outage, and what the user is told. The <see cref="RunChecker"/> checks the weights.</summary>
public class OutageTests
{
    private static readonly RunScenario Offline = RunScenario.All["offline"] with { Methods = ["sparse"], OneFault = (100, [200]) };

    [Theory]
    [InlineData("sparse")]
    [InlineData("ad-psgd")]
    public void Only_the_worker_that_was_offline_copies_and_each_peer_says_so_once(string method)
    {
        using SimulatedRun run = Completed(Offline with { Methods = [method] });

        SimulatedWorker offline = Assert.Single(run.Workers, worker => RunChecker.CopiesOf(worker) > 0);
        Assert.Contains($"Offline of {offline.Name}", run.History[0]);
        Assert.InRange(offline.Dpwa.Status.Decisions.DiscardedSteps, 200, 300);
        Assert.Empty(offline.Logs.Of(nameof(LogMessages.PeerIsCutOff)));
        foreach (SimulatedWorker healthy in run.Workers.Except([offline]))
        {
            Assert.Single(healthy.Logs.Of(nameof(LogMessages.PeerIsCutOff), ("Peer", offline.Name)));
            Assert.Single(healthy.Logs.Of(nameof(LogMessages.PeerReturned), ("Peer", offline.Name)));
        }

        Assert.InRange(new MissingSamples(run, run.SaveInFile).Share, 0, 0.01);
        Assert.DoesNotContain("lacks", $"{run.SaveInFile.Summary}");
    }

    [Fact]
    [Slow]
    public void A_gap_that_costs_less_than_a_copy_is_read_again_and_is_not_called_a_slow_link()
    {
        using SimulatedRun run = Completed(Offline with { Shapes = [NetworkShape.Mesh], OneFault = (100, [60]), TransferSteps = 600 });

        Assert.All(run.Workers, worker => Assert.Empty(worker.Logs.Of(nameof(LogMessages.StepsDiscarded))));
        Assert.All(run.Workers, worker => Assert.Empty(worker.Logs.Of(nameof(LogMessages.MissesMessages))));
        Assert.Contains(run.Workers, worker => worker.Logs.Of(nameof(LogMessages.RepeatsLostSteps)).Length > 0);
        Assert.InRange(new MissingSamples(run, run.SaveInFile).Share, 0, 0.01);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Work_that_is_not_repeated_is_reported_as_one_percentage(bool hasPlan)
    {
        RunScenario scenario = hasPlan ? RunScenario.All["flapping link"] with { RepeatsLostSamples = false } : Offline;
        using var run = new SimulatedRun(scenario with { HasPlan = hasPlan }, seed: 1);
        run.Run();

        RunSummary summary = run.SaveInFile.Summary;
        double lost = new MissingSamples(run, run.SaveInFile).Share;
        Assert.InRange(lost, 0.03, 0.2);
        Assert.Equal(lost, summary.MissingShare, tolerance: lost / 3);
        Assert.Contains($"The model lacks about {100 * summary.MissingShare:0} % of the updates.", $"{summary}");
    }

    [Fact]
    public void A_preempted_worker_hands_its_last_updates_over()
    {
        using SimulatedRun run = Completed(Offline with { Faults = [RunFault.Preempt], TransferSteps = 4 });

        SimulatedWorker preempted = Assert.Single(run.Workers, worker => worker.IsPreempted);
        float[] saved = run.SaveInFile.Weights[SimulatedWorker.FirstSample..];
        Assert.DoesNotContain(run.Reads, read => read.Worker == preempted && saved[read.Sample] <= 0);
        Assert.Empty(preempted.Logs.Of(nameof(LogMessages.CannotHandOver)));
        Assert.Equal(0, run.SaveInFile.Summary.MissingShare);
    }

    [Fact]
    public void A_longer_plan_keeps_the_gaps_of_a_checkpoint()
    {
        var request = new PlanRequest(DataKind.Divided, LengthUnit.Epochs, 1, Samples: 1024, Batch: 2) { StepsDone = 256 };
        var ledger = new Ledger();
        new PlanBuilder(request, ledger, rank: 0).Build(worldSize: 2, exchangeEvery: 1, clock: 0);
        ledger.Gaps.Add(new(Stripe: 3, 0, 30));
        ledger.Repeats.CopyFrom(ledger.Gaps);

        new PlanBuilder(request with { Length = 2 }, ledger, rank: 0).Build(worldSize: 2, exchangeEvery: 1, clock: 0);

        Assert.Equal((2048, 1024, 994), (ledger.Total, ledger.SamplesRead, ledger.Samples));
    }

    [Fact]
    public void A_stream_repeats_distant_gaps_in_one_pass_without_keeping_the_items_between_them()
    {
        var request = new PlanRequest(DataKind.Stream, LengthUnit.Steps, 1_000_000, Samples: 0, Batch: 4) { StepsDone = 100_000 };
        var selector = new SampleSelector(request, rank: 0, id: 1, ownRow: 64);
        Ledger trained = new(), ahead = new();
        new PlanBuilder(request, trained, rank: 0).Build(worldSize: 2, exchangeEvery: 1, clock: 0);
        trained.Repeats.Add(new(Stripe: 5, 0, 6));
        trained.Repeats.Add(new(Stripe: 2, 12_800, 12_806));
        ahead.CopyFrom(trained);

        DrawnBatch[] prefetched = [.. Enumerable.Range(0, 5).Select(_ => selector.Draw(ahead, count: 4, isAlone: false))];

        Assert.Equal([160, 164, 409_664, 409_668, 800_000], prefetched.Select(batch => batch.Samples.Single().First));
        Assert.Equal([160, 160, 409_664, 409_664, 800_000], prefetched.Select(batch => selector.FirstUnread(trained, batch)));
    }

    [Fact]
    public void The_plan_of_a_peer_does_not_determine_how_much_of_a_stream_a_worker_keeps()
    {
        const int ownRow = 64;
        const int hugeChunk = 1 << 30;
        var request = new PlanRequest(DataKind.Stream, LengthUnit.Steps, 1e12, Samples: 0, Batch: 4);
        var selector = new SampleSelector(request, rank: 1, id: 1, ownRow);
        Ledger trained = new(), ahead = new();
        new PlanBuilder(request, trained, rank: 0).Build(worldSize: 2, exchangeEvery: hugeChunk / request.Batch, clock: 0);
        ahead.CopyFrom(trained);

        DrawnBatch batch = selector.Draw(ahead, count: 4, isAlone: false);

        Assert.Equal(hugeChunk, batch.Samples.Single().First);
        Assert.Equal(256 * ownRow, hugeChunk - selector.FirstUnread(trained, batch));
    }

    private static SimulatedRun Completed(RunScenario scenario)
    {
        var run = new SimulatedRun(scenario, seed: 1);
        run.Run();
        Assert.Empty(RunChecker.Check(run));
        return run;
    }
}
