using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Progress;

/// <summary>Streams go through the ledger. The tests count the items themselves, and hold the summary against that count.</summary>
public sealed class StreamTests
{
    private const int Batch = 8;

    /// <summary>Shards of very different lengths, and an empty one: 9,600 items.</summary>
    private static readonly int[] Lengths = [4000, 500, 0, 2100, 1000, 2000];

    private readonly int[] _reads = new int[Lengths.Sum()];
    private readonly Dictionary<int, int> _decoded = [];

    public static TheoryData<bool, string> Situations => new MatrixTheoryData<bool, string>(
        [false, true], ["equal speeds", "a straggler", "a killed worker", "a late worker", "an absent worker", "lost packets"]);

    [Theory]
    [MemberData(nameof(Situations))]
    public void A_plan_of_one_pass_reads_every_item(bool isSharded, string situation)
    {
        RunSummary summary = Train(isSharded, situation, LengthUnit.Steps, _reads.Length / Batch / 3);

        Assert.DoesNotContain(0, _reads);
        Assert.Equal((RunOutcome.Completed, _reads.Length, 0L), (summary.Outcome, summary.SamplesRead, summary.SamplesUnread));

        // The run is short, and two workers that take over the same shard overlap until they hear of each other.
        Assert.InRange(_reads.Sum(), _reads.Length, 1.2 * _reads.Length);
    }

    [Theory]
    [Slow]
    [MemberData(nameof(Situations))]
    public void The_end_of_the_stream_is_the_end_of_an_epoch(bool isSharded, string situation)
    {
        RunSummary summary = Train(isSharded, situation, LengthUnit.Epochs, 3);

        Assert.All(_reads, count => Assert.True(count >= 3));
        Assert.Equal((3 * _reads.Length, 3 * _reads.Length), (summary.PlannedSamples, summary.SamplesRead));
        Assert.InRange(_reads.Sum(), 3 * _reads.Length, 1.1 * 3 * _reads.Length);
    }

    [Fact]
    public void Workers_that_keep_to_their_own_shards_decode_nothing_else()
    {
        Train(isSharded: true, "a straggler", LengthUnit.Steps, 100);

        Assert.InRange(_decoded.Values.Sum(), 3 * 100 * Batch, 3 * 110 * Batch);
    }

    [Fact]
    public void A_run_that_is_stopped_before_the_end_of_its_stream_claims_no_coverage()
    {
        using var training = new Scenario(1);
        training.StartLoop(training[0], dpwa => Items(dpwa, new(DataKind.Stream, LengthUnit.Epochs, 2, 0, Batch)).Take(5));
        training.RunLoops();

        RunSummary summary = training[0].Merged!.Summary;
        Assert.Equal((RunOutcome.Incomplete, 0, 5 * Batch), (summary.Outcome, summary.PlannedSamples, summary.SamplesRead));
        Assert.Null(summary.SamplesUnread);
    }

    [Fact]
    public void The_summary_says_if_the_coverage_is_unknown()
    {
        const string why = "the stream is not the same each time it is read";
        using var training = new Scenario(2);
        var request = new PlanRequest(DataKind.Stream, LengthUnit.Steps, 50, 0, Batch);
        training.StartLoop(training[0], dpwa => Items(dpwa, request));
        training.StartLoop(training[1], dpwa => Items(dpwa, request, new(Parts: 0, Values: 0)));
        training.RunLoops();

        IEnumerable<RunSummary> summaries = training.Workers.Select(worker => worker.Merged!.Summary);
        Assert.All(summaries, summary => Assert.Equal((why, null), (summary.WhyCoverageIsUnknown, summary.SamplesUnread)));
    }

    [Fact]
    public void The_lost_samples_of_an_own_stream_that_cannot_go_back_are_unread()
    {
        using var training = new Scenario(3) { Options = new() { Method = "sparse" }, Network = Scenario.Partition(2, 2, 100, 300) };
        foreach (ScenarioWorker worker in training.Workers)
            training.StartLoop(worker, Chosen);

        training.RunLoops();

        double discarded = training[2].Dpwa.Status.Decisions.DiscardedSteps;
        Assert.InRange(training[0].Merged!.Summary.SamplesUnread!.Value / Batch, 190, discarded + 10);

        static IEnumerable<int> Chosen(DpwaConnection dpwa)
        {
            dpwa.Worker.BeginPlan(new(DataKind.Own, LengthUnit.Epochs, 1, Samples: 1500 * Batch, Batch));
            while (dpwa.Worker.Continues(Timeout.InfiniteTimeSpan)!.Value)
            {
                dpwa.Worker.Batches.CountChosen(Batch);
                yield return 0;
            }
        }
    }

    [Fact]
    public void A_read_that_fails_is_not_the_end_of_the_stream()
    {
        int opened = 0;
        using var share = new StreamShare<int>((_, _) => Flaky(), () => Assert.Fail("A pass differs."));
        var batch = new DrawnBatch(default, [new(0, Batch)], []) { Count = Batch, ShardLength = StreamLengths.Unknown };

        Assert.Throws<IOException>(() => share.TryRead(batch, out _));

        Assert.Equal(Enumerable.Range(0, Batch), share.TryRead(batch, out _));

        IEnumerable<int> Flaky()
        {
            bool fails = opened++ == 0;
            for (int item = 0; item < 100; item++)
                yield return fails && item == 3 ? throw new IOException("The connection was reset.") : item;
        }
    }

    private RunSummary Train(bool isSharded, string situation, LengthUnit unit, int length)
    {
        using Scenario training = situation == "lost packets"
            ? new(3) { Options = new() { Method = "sparse" }, Network = Scenario.Partition(2, 2, from: 100, to: 105) }
            : new(3);
        var request = new PlanRequest(DataKind.Stream, unit, length, Samples: 0, Batch) { Shards = isSharded ? Lengths.Length : 0 };
        training[0].Slowdown = situation == "a straggler" ? 4 : 1;
        foreach (ScenarioWorker worker in training.Workers.Skip(situation == "an absent worker" ? 1 : 0))
            training.StartLoop(worker, dpwa => Items(dpwa, request), after: situation == "a late worker" && worker.Index == 0 ? 200 : 0);
        if (situation == "a killed worker")
            training.Cluster.After(150 * Scenario.StepTime, () => training.Cluster.Kill(0));
        training.RunLoops();
        return training[1].Merged!.Summary;
    }

    private IEnumerable<int> Items(DpwaConnection dpwa, PlanRequest request, StableHash? content = null)
    {
        using var share = new StreamShare<int>((shard, shards) => Open(dpwa.Rank, shard, shards), () => Assert.Fail("A pass differs."));
        dpwa.Worker.BeginPlan(request);
        dpwa.Worker.Program.Data = new() { Content = content ?? new(1, 1) };
        while (dpwa.Worker.Continues(Timeout.InfiniteTimeSpan)!.Value)
        {
            List<int>? items;
            while ((items = share.TryRead(dpwa.Worker.Batches.DrawInOrder(Batch), out long length)) is null)
                dpwa.Worker.Batches.ShardEnded(length);
            dpwa.Worker.Batches.Consume();
            Assert.Equal(Batch, items.Count);
            items.ForEach(item => _reads[item]++);
            yield return 0;
        }
    }

    private IEnumerable<int> Open(int rank, int shard, int shards)
    {
        for (int file = shard; file < Lengths.Length; file += shards)
        {
            foreach (int item in Enumerable.Range(Lengths[..file].Sum(), Lengths[file]))
            {
                _decoded[rank] = _decoded.GetValueOrDefault(rank) + 1;
                yield return item;
            }
        }
    }
}
