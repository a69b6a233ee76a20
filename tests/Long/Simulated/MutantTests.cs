using Dpwa.Tests.Faults;
using Dpwa.Tests.Tensors.Staging;
using Mono.Cecil;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Tests that random clusters find known bugs; see <see cref="Mutants"/>.</summary>
public class MutantTests(ITestOutputHelper output)
{
    public static TheoryData<string> Names => [.. Mutants.All.Keys];

    public static TheoryData<string> OfOneWayMethods => [.. OneWayMutants.All.Keys];

    public static TheoryData<string> OfStaging => [.. Mutants.OfStaging.Keys];

    [Theory]
    [MemberData(nameof(Names))]
    public void A_bug_is_found(string mutant) => AssertFound(mutant, ["ad-psgd", "dpwa"], Mutants.All[mutant]);

    [Theory]
    [MemberData(nameof(OfOneWayMethods))]
    public void A_bug_in_a_one_way_method_is_found(string mutant) =>
        AssertFound(mutant, [OneWayMutants.All[mutant].Method], OneWayMutants.All[mutant].Mutate);

    [Theory]
    [MemberData(nameof(OfStaging))]
    public void A_bug_in_asynchronous_staging_is_found(string method) => Assert.NotNull(
        Mutants.FirstFailure(Mutants.OfStaging[method], typeof(AsyncStagingTests), nameof(AsyncStagingTests.FirstFailure), [30]));

    private void AssertFound(string mutant, string[] methods, Action<ModuleDefinition> mutate)
    {
        string? failure = Mutants.FirstFailure(mutate, methods, seeds: 500);
        Assert.True(failure is not null, $"500 seeds find nothing wrong when {mutant}");
        output.WriteLine($"{mutant}: {failure.Split('\n')[0]}");
    }
}
