using Dpwa.Hosting;
using Dpwa.Methods.OneWay;

namespace Dpwa.Cli.Estimate;

/// <summary>Answers whether a run will pay off. That needs a fast enough link, a gain in time, and a recipe that suits it.</summary>
internal static class Verdict
{
    /// <summary>Up to this transfer time, the link costs sparse gossip little.</summary>
    private const double MaxTransferTimeOfSparse = 130;

    /// <summary>Beyond this transfer time, a method that sends whole models learns less than sparse gossip.</summary>
    private const double MaxTransferTimeOfOthers = 2;

    /// <summary>A smaller gain in time does not make up for the higher loss.</summary>
    private const double MinSpeedUp = 1.25;

    /// <summary>Returns an answer that names the worst obstacle, and promises a gain only if there is none.</summary>
    public static string Of(TrialEstimate estimate)
    {
        TrialReport trial = estimate.Trial;
        double maxTransferTime = estimate.IsSparse ? MaxTransferTimeOfSparse : MaxTransferTimeOfOthers;
        string link = $"an upload of {RoundUp(estimate.MegabitsFor(maxTransferTime)):N0} Mbit/s or more";
        if (estimate.TransferTime > maxTransferTime)
        {
            string answer = estimate.TransferTime > LinkAdvice.MaxTransferTime ? "No" : "Probably not";
            string remedy = estimate.IsSparse ? "fewer trained weights, as with LoRA" : "--method sparse";
            return $"{answer}, because the link is too slow. It takes {link}, or {remedy}.";
        }

        if (estimate.TimesAlone?.Total < MinSpeedUp * estimate.Times?.Total)
            return "No, because most of the time is not spent on training steps, and the machines share only those.";
        if (ExpectedLoss.IsShort(trial) && trial.MaxLrFactor is null)
            return $"Probably not, because the recipe is too short for {trial.Workers} workers.";
        return DoubtAbout(trial) is { } doubt ? $"Maybe, with {link}. But {doubt}." : $"Yes, with {link}.";
    }

    private static string? DoubtAbout(TrialReport trial)
    {
        if (trial.HasOwnData)
            return "each worker has its own data, and this estimate has seen only those of the last one";
        if (trial.UpdatesPerWorker is null)
            return "the length of the recipe is unknown, and a short one gains little";
        if (ExpectedLoss.IsShort(trial))
            return $"the recipe is short for {trial.Workers} workers";
        if (trial.Optimizer == OptimizerKind.Sgd)
            return "SGD gains less from further workers than Adam";
        return ExpectedLoss.MaxPercent(trial) is null ? "the model may be clearly worse" : null;
    }

    /// <summary>Rounds up to two significant digits, and to at least 1.</summary>
    private static double RoundUp(double number)
    {
        double unit = Math.Pow(10, Math.Max(0, Math.Floor(Math.Log10(number)) - 1));
        return Math.Max(1, Math.Ceiling(number / unit) * unit);
    }
}
