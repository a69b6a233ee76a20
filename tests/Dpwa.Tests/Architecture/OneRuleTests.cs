using System.Text.RegularExpressions;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Architecture;

/// <summary>Tests that only the folder <c>Reconciliation</c> knows how the progress of two models is compared.</summary>
public partial class OneRuleTests
{
    private const string Measure = @"\.(ContainedSteps|KnownSteps|Amount|Coverage|Progress)\b(?![.(])";

    [Fact]
    public void No_other_folder_compares_the_progress_of_two_models()
    {
        string sources = Path.Combine(Repository.Root, "src");
        string[] exempt = [Path.Combine(sources, "Dpwa", "Reconciliation"), Path.Combine(sources, "Dpwa", "Progress", "Ledger.cs")];
        IEnumerable<string> comparisons =
            from file in Directory.EnumerateFiles(sources, "*.cs", SearchOption.AllDirectories)
            where !exempt.Any(path => file.StartsWith(path, StringComparison.Ordinal))
            from match in Comparison().Matches(File.ReadAllText(file))
            select $"{Path.GetFileName(file)}: {match.Value}";
        Assert.False(comparisons.Any(), string.Join('\n', comparisons));
    }

    [Theory]
    [InlineData("return theirs.ContainedSteps > own.ContainedSteps;")]
    [InlineData("bool isFar = peer.KnownSteps\n    - own.KnownSteps > 10;")]
    [InlineData("if (id.Amount <= 0.9 * ledger.Progress)")]
    [InlineData("long gap = peer.StepsUnknownTo(own);")]
    public void A_comparison_is_recognized(string code) => Assert.Matches(Comparison(), code);

    /// <summary>Matches two measures on both sides of an operator, or the count of the steps that only one model has.</summary>
    [GeneratedRegex(Measure + @"[^;{}&|?]*\s(<|>|<=|>=|-)\s[^;{}&|?]*" + Measure + @"|\.StepsUnknownTo\(")]
    private static partial Regex Comparison();
}
