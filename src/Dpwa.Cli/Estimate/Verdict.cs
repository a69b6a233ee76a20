using Dpwa.Hosting;

namespace Dpwa.Cli.Estimate;

/// <summary>Answers whether a run will pay off. That needs both a fast enough link and a recipe that suits several workers.</summary>
internal static class Verdict
{
    /// <summary>Returns one or two sentences, which name the worst obstacle, and promise a gain only if there is none.</summary>
    public static string Of(TrialEstimate estimate)
    {
        TrialReport trial = estimate.Trial;
        PayOffRow[] recipe = [.. PayOff.ForRecipe(trial)];
        if (recipe.Contains(PayOff.Short))
            return $"Probably not, because the recipe is too short for {trial.Workers} workers.";
        if (!estimate.IsSparse)
            return $"Unknown, because we have measured that only for sparse gossip, not for {trial.Method}.";

        double megabits = RoundUp(estimate.MegabitsFor(PayOff.FastEnough));
        string link = $"an upload of {megabits:N0} Mbit/s or more";
        if (trial.MaxUpload is { } limit && estimate.On(limit).TransferTime > PayOff.FastEnough)
            return $"Probably not, because of your --max-upload. It takes {link}.";
        if (DoubtAbout(trial, recipe) is { } doubt)
            return $"Maybe, with {link}. But {doubt}.";
        return $"Yes, with {link}. In our measurements, four workers then reach the same loss about twice as fast as one.";
    }

    private static string? DoubtAbout(TrialReport trial, PayOffRow[] recipe)
    {
        if (trial.HasOwnData)
            return "each worker has its own data, and this estimate has seen only those of the last one";
        if (trial.StepsPerWorker is null)
            return "the length of the recipe is unknown, and a short one gains little";
        if (recipe.Contains(PayOff.ShortWithSlope))
            return $"the recipe is short for {trial.Workers} workers";
        if (recipe.Contains(PayOff.Sgd))
            return "SGD gains less from further workers than Adam";
        return recipe is [] ? "we have measured no recipe like this one" : null;
    }

    /// <summary>Rounds up to two significant digits, and to at least 1.</summary>
    private static double RoundUp(double number)
    {
        double unit = Math.Pow(10, Math.Max(0, Math.Floor(Math.Log10(number)) - 1));
        return Math.Max(1, Math.Ceiling(number / unit) * unit);
    }
}
