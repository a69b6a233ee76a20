using Dpwa.Hosting;
using Dpwa.Training;

namespace Dpwa.Cli.Estimate;

/// <summary>A row of the table in docs/guides/will-it-pay-off.md: how far the loss is above one process's, in percent.</summary>
/// <param name="Recipe">The recipes to which it applies.</param>
/// <param name="WithFew">With up to <see cref="ExpectedLoss.FewWorkers"/> workers.</param>
/// <param name="WithMany">With up to <see cref="ExpectedLoss.ManyWorkers"/> workers; null if we have not measured that.</param>
internal sealed record LossRow(string Recipe, int WithFew, int? WithMany);

/// <summary>Says what to expect of the loss after the same samples, from the measurements with the most similar recipe.</summary>
internal static class ExpectedLoss
{
    public const int FewWorkers = 4;
    public const int ManyWorkers = 8;

    /// <summary>A smaller accumulation is treated as none, which errs on the safe side.</summary>
    private const int MinAccumulation = 4;

    private static readonly LossRow Divided = new("Adam with an accumulation of 4 or more, which Dpwa divides", WithFew: 3, WithMany: 6);
    private static readonly LossRow Undivided = new("Adam otherwise", WithFew: 6, WithMany: 10);
    private static readonly LossRow Sgd = new("SGD", WithFew: 20, WithMany: null);

    /// <summary>All rows, in the order of the page. A test compares them with it.</summary>
    public static IEnumerable<LossRow> Rows => [Divided, Undivided, Sgd];

    public static bool IsShort(TrialReport trial) => !trial.HasOwnData && trial.UpdatesPerWorker < PlanText.FewSteps;

    /// <summary>Returns the percentage that the loss stays within; null if no measurement bounds it.</summary>
    public static int? MaxPercent(TrialReport trial) => trial.Workers switch
    {
        <= FewWorkers => RowOf(trial)?.WithFew,
        <= ManyWorkers => RowOf(trial)?.WithMany,
        _ => null,
    };

    public static string Describe(TrialReport trial)
    {
        string workers = $"{trial.Workers} workers";
        if (trial.HasOwnData)
            return "If the workers' data differ much, expect a worse model than from all data in one place.";
        if (IsShort(trial))
            return $"With {workers}, expect a clearly higher loss than from one process. Train longer, or use fewer workers.";
        if (RowOf(trial) is not { } row)
            return $"Dpwa does not adapt this optimizer to {workers}, so expect a higher loss than from one process.";
        if (MaxPercent(trial) is not { } percent)
            return $"With {workers}, the loss may be more than {row.WithMany ?? row.WithFew} % higher than from one process.";
        return $"With {workers}, expect a loss up to {percent} % higher than from one process, and more for a classifier's short run."
            + AdviseFactor(trial);
    }

    private static LossRow? RowOf(TrialReport trial)
    {
        // All rows were measured with shared data, enough steps, and an optimizer that Dpwa adapts.
        if (trial.HasOwnData || IsShort(trial) || trial.Optimizer == OptimizerKind.None)
            return null;
        if (trial.Optimizer == OptimizerKind.Sgd)
            return Sgd;
        bool isDivided = trial.Accumulation < trial.RecipeAccumulation;
        return isDivided && trial.RecipeAccumulation >= MinAccumulation ? Divided : Undivided;
    }

    private static string AdviseFactor(TrialReport trial) =>
        trial.RecipeStepsPerUpdate > 1 && trial.CautiousLrFactor is { } factor && factor > trial.LrFactor
            ? $" If one process also tolerates ten times your learning rate, pass --lr-factor {factor:0.##}."
            : "";
}
