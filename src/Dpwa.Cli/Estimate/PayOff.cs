using Dpwa.Hosting;
using Dpwa.Methods.OneWay;
using Dpwa.Training;

namespace Dpwa.Cli.Estimate;

/// <summary>A row of a table in the guide "Will it pay off?": its first and its last cell.</summary>
/// <param name="Condition">The part of the case that only the user can judge, or null.</param>
internal sealed record PayOffRow(string Case, string Expect, string? Condition = null);

/// <summary>Finds the rows of docs/guides/will-it-pay-off.md that apply to a run. A test compares them with that page.</summary>
internal static class PayOff
{
    /// <summary>The accumulation from which its row applies.</summary>
    private const int MinAccumulation = 4;

    private const string IfCautious = "If your learning rate is a tenth of the best one or less";

    /// <summary>Up to this T, the link costs little.</summary>
    public const double FastEnough = 130;

    private static readonly (double MaxTransferTime, PayOffRow Row)[] Links =
    [
        (1, new("up to 1", "Yes. --method ad-psgd may learn a little more.")),
        (FastEnough, new("up to 130", "Yes.")),
        (LinkAdvice.MaxTransferTime, new("up to 1,000", "Barely. At T = 500, most of the gain from further workers is lost.")),
        (double.PositiveInfinity, new("above 1,000", "No. There is little gain, and none from T = 2,000. Use LoRA.")),
    ];

    public static PayOffRow Short { get; } = new(
        $"It leaves each worker fewer than {PlanText.FewSteps} steps.",
        "It is clearly higher. Train longer, or use fewer workers.");

    public static PayOffRow ShortWithSlope { get; } = new(
        $"It leaves each worker fewer than {PlanText.FewSteps} steps, but its rate follows the slope.",
        "It may be higher. If it is, use fewer workers.");

    private static readonly PayOffRow Accumulates = new(
        "It accumulates at least four batches, which Dpwa divides.",
        "It is 1 to 2 % higher for a language model, but up to 16 % for a short run of a classifier.");

    private static readonly PayOffRow NearBestRate = new(
        "It has no accumulation to divide, and uses Adam near the best rate.",
        "It is about 5 % higher, and far higher if the rate is close to instability.",
        Condition: "If your learning rate is near the best one");

    private static readonly PayOffRow RaisedRate = new(
        "Its rate is a tenth of the best or less, and follows the slope.",
        "It is usually within 6 %, but clearly higher if the gradient is mostly noise.",
        Condition: IfCautious);

    public static PayOffRow CautiousRate { get; } = new(
        "Its rate is that low, but does not follow the slope, and it has no accumulation to divide.",
        "It is 5 to 50 % higher, unless you set the factor.",
        Condition: IfCautious);

    public static PayOffRow Sgd { get; } = new("It uses SGD.", "It is 10 to 20 % higher.");

    /// <summary>All rows, in the order of the page.</summary>
    public static IEnumerable<PayOffRow> All =>
        [.. Links.Select(link => link.Row), Short, ShortWithSlope, Accumulates, NearBestRate, RaisedRate, CautiousRate, Sgd];

    /// <summary>Returns the row for a link; null unless the method is sparse gossip, with which the table was measured.</summary>
    public static PayOffRow? ForLink(TrialEstimate estimate, LinkTraffic link) =>
        estimate.IsSparse ? Links.First(row => link.TransferTime <= row.MaxTransferTime).Row : null;

    /// <summary>Returns the rows for a recipe, including all that may apply depending on its rate.</summary>
    public static IEnumerable<PayOffRow> ForRecipe(TrialReport trial)
    {
        // All rows were measured with shared data.
        if (trial.HasOwnData)
            yield break;

        // The other rows were measured with enough steps.
        bool followsSlope = trial.MaxLrFactor is not null;
        if (trial.StepsPerWorker < PlanText.FewSteps)
        {
            yield return followsSlope ? ShortWithSlope : Short;
            yield break;
        }

        // They also assume that Dpwa adapts the optimizer.
        if (trial.Optimizer == OptimizerKind.None)
            yield break;
        if (trial.Optimizer == OptimizerKind.Sgd)
        {
            yield return Sgd;
            yield break;
        }

        bool isDivided = trial.Accumulation < trial.RecipeAccumulation;
        if (isDivided && trial.RecipeAccumulation >= MinAccumulation)
            yield return Accumulates;

        // With steps= or ddp_ranks=, the recipe may be one for several workers already.
        if (isDivided || trial.RecipeStepsPerStep <= 1)
            yield break;
        if (trial.Optimizer == OptimizerKind.Adam)
            yield return NearBestRate;
        yield return followsSlope ? RaisedRate : CautiousRate;
    }
}
