namespace Dpwa.Tests.Run;

/// <summary>Tests a few seeds of each <see cref="RunScenario"/>; <c>bash tests/runs.sh</c> runs thousands.</summary>
public class RunScenarioTests
{
    public static TheoryData<string> Quick => [.. RunScenario.All.Where(scenario => scenario.Value.Cost <= 10).Select(named => named.Key)];

    [Theory]
    [MemberData(nameof(Quick))]
    public void Every_sample_is_read_and_one_model_is_saved(string scenario)
    {
        string? failure = RunSweep.FirstFailure(scenario, first: 1, seeds: 2);
        Assert.True(failure is null, failure);
    }
}
