using System.Text.RegularExpressions;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Architecture;

/// <summary>Tests that only the folder <c>Reconciliation</c> knows how the progress of two models is compared.</summary>
public partial class OneRuleTests
{
    private const string Measure = @"\.(ContainedSteps|KnownSteps|Amount|Coverage|Progress)\b(?![.(])";
    private const string Operand = @"[^;{}&|?]*";
    private const string TwoMeasures = Measure + Operand + @"\s(<|>|<=|>=|-)\s" + Operand + Measure;
    private const string TwoCountsOfSamples = @"\.(?<count>Samples|SamplesRead|MissingSamples)\s+[<>]=?\s+[\w.]+\.\k<count>\b";
    private const string Sorting = @"\.(MaxBy|MinBy|OrderBy|ThenBy)\w*\([^;]*\.(ContainedSteps|KnownSteps|Amount|Coverage)\b";
    private const string Margin = @"\.(StepsUnknownTo|LeadOver|IsAheadBy)\(|\.Tolerance\b|\bReconciler\.FewSteps\b";

    private static readonly string[] Allowed =
    [
        // These only report a lead, to the log and to the rule.
        "DecisionLog.cs: .LeadOver(",
        "DownloadSource.cs: .LeadOver(",

        // These judge the gaps of one model.
        .. Enumerable.Repeat("GapRepair.cs: .Tolerance", 2),
        .. Enumerable.Repeat("OwnContribution.cs: .Tolerance", 2),

        // A worker holds its first updates back for as long as a peer that lacks them would not copy its model.
        .. Enumerable.Repeat("PeerPresence.cs: Reconciler.FewSteps", 3),
    ];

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
        Assert.Equal(Allowed, comparisons.Order(StringComparer.Ordinal));
    }

    [Theory]
    [InlineData("return theirs.ContainedSteps > own.ContainedSteps;")]
    [InlineData("bool isFar = peer.KnownSteps\n    - own.KnownSteps > 10;")]
    [InlineData("if (id.Amount <= 0.9 * ledger.Progress)")]
    [InlineData("long gap = peer.StepsUnknownTo(own);")]
    [InlineData("return offered.Progress.LeadOver(held.Progress) <= 128;")]
    [InlineData("var best = peers.MaxBy(peer => peer.Model.ContainedSteps);")]
    [InlineData("bool closesGaps = withWeights.Samples > withResidual.Samples;")]
    [InlineData("return ledger.MissingSamples >= _copy.Ledger.MissingSamples;")]
    [InlineData("if (missing - peer.Missing > ledger.Tolerance)")]
    [InlineData("if (discarded >= Reconciler.FewSteps)")]
    public void A_comparison_is_recognized(string code) => Assert.Matches(Comparison(), code);

    /// <summary>Other code may ask which model is ahead, but may have neither its own order nor its own margin.</summary>
    [GeneratedRegex($"{TwoMeasures}|{TwoCountsOfSamples}|{Sorting}|{Margin}")]
    private static partial Regex Comparison();
}
