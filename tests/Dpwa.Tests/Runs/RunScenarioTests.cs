namespace Dpwa.Tests.Runs;

/// <summary>Tests a few seeds of each <see cref="RunScenario"/>; <c>bash tests/runs.sh</c> runs thousands.</summary>
public class RunScenarioTests
{
    /// <summary>The ping of all runs before each seed drew one.</summary>
    private const double ShortPing = 0.002;

    public static TheoryData<string> Quick => [.. RunScenario.All.Where(scenario => scenario.Value.Cost <= 10).Select(named => named.Key)];

    [Theory]
    [InlineData("NAT", 16)]             // The hub has its streams, but is still joining.
    [InlineData("NAT, equal", 13)]      // The first worker hears its peers before they hear it.
    public void The_first_updates_reach_a_peer_that_starts_a_little_later(string scenario, int seed) =>
        AssertPasses(RunScenario.All[scenario], seed, ShortPing);

    [Theory]
    [InlineData("relay down", 900007)]
    [InlineData("relay down", 900012)]
    [InlineData("own data, faults", 900001)]
    public void Seeds_that_have_failed_on_a_long_path_pass(string scenario, int seed) =>
        AssertPasses(RunScenario.All[scenario], seed, ping: 0.08);

    [Theory]
    [InlineData(43)]
    [InlineData(124)]
    public void Steps_that_a_copy_drops_after_an_outage_are_repeated(int seed) =>
        Assert.Null(SeedResult.Of("offline, about worth a copy", seed).Failure);

    [Theory]
    [InlineData("keeping relay", 9)]                // The relay is back before the peers.
    [InlineData("keeping relay", 10)]               // A stream breaks again while it carries them.
    public void Steps_that_were_held_back_count_only_where_they_have_arrived(string scenario, int seed) =>
        Assert.Null(SeedResult.Of(scenario, seed).Failure);

    [Theory]
    [Slow]
    [InlineData(118)]       // A joiner waits while the relay replaces its copy for minutes.
    [InlineData(1024)]      // Packets arrive for a block of which a joiner has only a part.
    [InlineData(1204)]      // Two joiners find the relay busy, and each other.
    [InlineData(2009)]      // The relay is busy with the model of a worker that is leaving.
    [InlineData(2035)]      // Packets arrive while a fragment is under way for seconds.
    [InlineData(2298)]      // Small packets make a long link look slow.
    [InlineData(2789)]      // The residual of a worker that leaves exceeds the budget of one block.
    [InlineData(20073)]     // The last worker is taken away while it holds its updates back,
    [InlineData(20787)]     // or just after that,
    [InlineData(30159)]     // or while a joiner is connected.
    public void Seeds_that_have_failed_on_spot_machines_pass(int seed) => Assert.Null(SeedResult.Of("spot machines", seed).Failure);

    /// <summary>In lockstep, the same worker answers each offer, with the ledger of its last exchange.</summary>
    [Fact]
    public void Workers_that_rarely_exchange_agree_on_one_plan() =>
        AssertPasses(RunScenario.All["every 100"] with { MaxReadTwice = 0.1 }, seed: 7100003, ping: 0.08);

    [Fact]
    public void A_worker_without_a_link_to_the_saver_gets_the_summary()
    {
        using var run = new SimulatedRun(new RunScenario { WorldSize = 10, Shapes = [NetworkShape.Chain], Methods = ["sparse"] }, seed: 5);

        run.Run();

        Assert.All(run.Workers, worker => Assert.Equal(RunOutcome.Completed, worker.Result!.Summary.Outcome));
    }

    [Theory]
    [InlineData("everything", 3)]
    [InlineData("NAT, slow", 8)]
    [InlineData("own data, faults", 1080049)]
    [InlineData("own data, faults", 1080015)]
    [InlineData("copy past the end", 1150006)]
    [InlineData("copy past the end", 1150019)]
    [InlineData("flapping link", 1160014)]
    [InlineData("flapping link", 1170003)]
    [InlineData("sleep", 1160044)]
    [InlineData("relay down", 1080017)]
    [InlineData("offline", 1080047)]
    [InlineData("offline, own data", 1080050)]
    [InlineData("unequal", 910027)]
    [InlineData("broken connections", 910027)]
    [InlineData("slow join", 910001)]
    [InlineData("partition", 910092)]
    public void Seeds_that_have_failed_before_pass_with_each_method(string scenario, int seed)
    {
        foreach (string method in (string[])["sparse", "ad-psgd"])
            AssertPasses(RunScenario.All[scenario] with { Methods = [method] }, seed, ShortPing);
    }

    [Theory]
    [MemberData(nameof(Quick))]
    public void Every_sample_is_read_and_one_model_is_saved(string scenario)
    {
        string? failure = RunSweep.FirstFailure(scenario, first: 1, seeds: 2);
        Assert.True(failure is null, failure);
    }

    private static void AssertPasses(RunScenario scenario, int seed, double ping)
    {
        using var run = new SimulatedRun(scenario, seed, ping);
        run.Run();
        string? failure = RunChecker.Check(run).FirstOrDefault();
        Assert.True(failure is null, $"{run.Method}: {failure}");
    }
}
