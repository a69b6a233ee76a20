using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Microsoft.Extensions.Logging;
using static System.FormattableString;

namespace Dpwa.Training;

/// <summary>Tells the user how long the run is and how Dpwa adapts the recipe: at the start, on a change, and at the end.</summary>
internal sealed class PlanText(WorkerContext context, Heartbeats heartbeats, LoopPlan plan, RecipeScaling scaling)
{
    /// <summary>With fewer steps per worker, a higher learning rate no longer makes up for the missing ones.</summary>
    public const int FewSteps = 200;

    /// <summary>A worker that arrives after this progress no longer makes the recipe short.</summary>
    private const double MaxProgressToWarn = 0.5;

    // Workers arrive one by one, so their number is reported only after it has lasted for this share of the run, or for this time.
    private const double ProgressUntilSettled = 0.15;
    private static readonly TimeSpan TimeUntilSettled = TimeSpan.FromSeconds(30);

    private ScalingRule _rule;

    /// <summary>When the current rule will have lasted; null if it has.</summary>
    private (TimeSpan Time, double Progress)? _settlesAt;
    private string? _loggedFactor;
    private bool _hasWarned;

    /// <summary>With a token, the world size is only an upper limit.</summary>
    private bool HasToken => context.Options.HasToken;

    private double? GivenFactor => context.Options.LearningRateFactor;

    /// <summary>Logs the first two lines of a run: its length, as far as it is known, and what becomes of its recipe.</summary>
    /// <param name="method">The name of the averaging method.</param>
    public void LogPlan(string method)
    {
        if (plan.Request is not null)
            plan.ReadLedger();
        LogLength();
        context.Log.Plan(LogLevel.Information, $"Method {method}{DescribeChanges()}");
        if (scaling.FinalFactor is not null)
            LogDetailsOfFactor();
    }

    /// <summary>Logs the factor if it has changed because workers are absent or have come back. Call it in each step.</summary>
    public void LogChangeOfFactor(double progress, double? split)
    {
        if (scaling.Rule != _rule)
            _settlesAt = (context.Now + TimeUntilSettled, progress + ProgressUntilSettled);
        _rule = scaling.Rule;
        bool hasSettled = _settlesAt is { } due && (context.Now >= due.Time || progress >= due.Progress);
        if (!hasSettled || progress >= RecipeScaling.NearlyDone)
            return;

        _settlesAt = null;
        string before = _loggedFactor ?? scaling.RuleForAll(split).Describe();
        _loggedFactor = _rule.Describe();
        if (_loggedFactor != before && GivenFactor is null && heartbeats.View.IsMain)
            context.Log.FactorChanged(_loggedFactor, _rule.Workers, scaling.WorldSize);
    }

    /// <summary>Warns once if the recipe is short for the workers that train. They arrive one by one, so call it in each step.</summary>
    public void WarnIfShort(double progress)
    {
        bool mayAwaitWorkers = _settlesAt is not null && _rule.Workers != scaling.WorldSize;
        if (_hasWarned || progress > MaxProgressToWarn || plan.Request!.HasOwnData || mayAwaitWorkers)
            return;
        double stepsPerWorker = plan.StepsPerWorker(_rule.Workers);
        bool losesHalfOfSteps = _rule.RecipeSteps >= 2;
        if (!losesHalfOfSteps || stepsPerWorker is 0 or >= FewSteps)
            return;

        _hasWarned = true;
        string consequence = _rule.FollowsSlope
            ? "the model may be worse than from one process. If it is, use fewer workers."
            : "expect a worse model than from one process. Train longer, or use fewer workers.";
        context.Log.RecipeIsShort(_rule.Workers, stepsPerWorker, plan.RecipeSteps, consequence);
    }

    /// <summary>Returns what has become of the recipe, for the summary; null if Dpwa has not changed it.</summary>
    public string? DescribeRecipe(long[] stepsOfWorkers, double? meanFactor)
    {
        (int own, int recipe) = plan.Request?.Accumulation ?? default;
        bool isUnchanged = scaling.FinalFactor is null && own == recipe;
        if (context.IsAlone || isUnchanged)
            return null;

        List<string> parts = [];
        if (plan.Steps > 0 && stepsOfWorkers.Length > 0)
            parts.Add(Invariant($"{plan.RecipeSteps:N0} steps, run as {stepsOfWorkers.Average():N0} updates per worker"));
        if (own != recipe)
            parts.Add($"accumulation {own} instead of {recipe}");
        else if (own > 1)
            parts.Add($"accumulation {own}");
        parts.Add($"learning rate {DescribeUsedFactor(meanFactor)}");
        return string.Join("; ", parts);
    }

    private string DescribeUsedFactor(double? meanFactor)
    {
        if (meanFactor is { } mean)
            return Invariant($"× {mean:0.0} on average");
        string last = Invariant($"× {scaling.FinalFactor ?? 1:0.##} at the end");
        return scaling.WeightsSites ? $"{last} in {context.Name}, for the size of its data set" : last;
    }

    private void LogDetailsOfFactor()
    {
        ScalingRule rule = scaling.RuleForAll(plan.Split);
        double factor = scaling.PlannedFactor(plan.Split);
        string ramp = Invariant($", rising from × 1 over the first {100 * ScalingRule.Ramp:0} % of the run");
        context.Log.FactorPlan(factor, rule.Workers, Math.Round(factor, 2) > 1 ? ramp : "");

        // The short last batch of an epoch can make the split a little less than a whole number.
        bool takesFewerSteps = rule.Workers > Math.Ceiling(rule.Split);
        if (GivenFactor is null && takesFewerSteps && rule.FactorForCautiousRate() is { } cautious && cautious != factor)
            context.Log.CautiousFactor(cautious);
    }

    private void LogLength()
    {
        string line = $"{scaling.WorldSize} workers {DescribeWork()}.";
        if (HasToken)
        {
            // The line with this machine's workers has named the logs.
            context.Log.Plan(LogLevel.Information, $"Up to {line}");
            return;
        }

        if (StandardError.LauncherLogs is { } folder)
            line += $" Logs: {folder}";
        context.Log.Plan(LogLevel.Information, line);
    }

    /// <summary>Returns the length in the program's own unit, such as <c>share 800 steps (6,400 samples)</c>.</summary>
    private string DescribeWork()
    {
        if (plan.Request is not { } request)
            return "train one model";

        bool countsSteps = request.Unit == LengthUnit.Steps;
        string length = countsSteps ? Count(plan.RecipeSteps, "step") : Count(request.Length, "epoch");
        if (request.Data == DataKind.Own)
            return $"train on their own data for {length}";

        bool isPerWorker = countsSteps && request.WorkersPerStep is null;
        string work = isPerWorker ? $"take {length} each" : $"share {length}";
        if (plan.Unit == "steps" || plan.HasNoLength)
            return work;
        return Invariant($"{work} ({plan.Ledger.Plan.Total:N0} {plan.Unit})");
    }

    private string DescribeChanges()
    {
        (int own, int recipe) = plan.Request?.Accumulation ?? default;
        if (own != recipe)
            return $", accumulation {own} instead of {recipe}, learning rate {DescribeFactor(hint: "")}";

        // Only now does the line have room for the hint.
        return $", learning rate {DescribeFactor(hint: " (change with --lr-factor)")}";
    }

    private string DescribeFactor(string hint)
    {
        string bySite = scaling.WeightsSites ? ", weighted by the sizes of the data sets" : "";
        if (scaling.FinalFactor is null)
            return "unchanged";
        if (GivenFactor is { } given)
            return Invariant($"× {given:0.##} as you have set{bySite}");

        // With a token, the number of workers is not known yet, and so neither is the lower end of a range.
        ScalingRule rule = scaling.RuleForAll(plan.Split);
        if (Math.Round(rule.MaxFactor(), 2) == 1)
            return scaling.WeightsSites ? "weighted by the sizes of the data sets" : "unchanged";
        string times = HasToken ? Invariant($"up to × {rule.MaxFactor():0.##}") : $"× {rule.Describe()}";
        return times + (scaling.WeightsSites ? bySite : hint);
    }

    private static string Count(double count, string unit) => count == 1 ? $"1 {unit}" : Invariant($"{count:#,0.##} {unit}s");
}
