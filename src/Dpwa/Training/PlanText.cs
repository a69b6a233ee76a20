using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Progress;
using static System.FormattableString;

namespace Dpwa.Training;

/// <summary>Tells the user how long the run is and how Dpwa adapts the recipe: at the first step, and in the summary.</summary>
internal sealed class PlanText(WorkerContext context, LoopPlan plan, RecipeScaling scaling)
{
    /// <summary>With fewer steps per worker, a higher learning rate no longer makes up for the missing ones.</summary>
    private const int FewSteps = 200;

    private bool HasOwnData => plan.Request!.Data == DataKind.Own;

    /// <summary>Logs the length of the run, as far as it is known, and what becomes of its recipe.</summary>
    public void LogPlan(string method)
    {
        plan.ReadLedger();
        int workers = scaling.WorldSize;
        double stepsPerWorker = Math.Ceiling(plan.Steps * plan.WorkersPerStep / workers - 1e-6);
        context.Log.Visible.Plan(DescribeLength(workers, stepsPerWorker), method);
        if (scaling.FinalFactor is null)
            return;

        scaling.LogPlan(plan.Split);
        bool losesHalfOfSteps = !HasOwnData && workers >= 2 * plan.Split;
        if (losesHalfOfSteps && stepsPerWorker is > 0 and < FewSteps)
            context.Log.Visible.RecipeIsShort(workers, stepsPerWorker, plan.RecipeSteps);
    }

    /// <summary>Returns what has become of the recipe, for the summary; null if Dpwa has not changed it.</summary>
    public string? DescribeRecipe(long[] stepsOfWorkers)
    {
        (int own, int recipe) = plan.Request?.Accumulation ?? default;
        bool isUnchanged = scaling.FinalFactor is null && own == recipe;
        if (context.IsAlone || isUnchanged)
            return null;

        List<string> parts = [];
        if (plan.Steps > 0 && stepsOfWorkers.Length > 0)
            parts.Add(Invariant($"{plan.RecipeSteps:N0} steps, run as {stepsOfWorkers.Average():N0} per worker"));
        if (own != recipe)
            parts.Add($"accumulation {own} instead of {recipe}");
        else if (own > 1)
            parts.Add($"accumulation {own}");
        parts.Add(Invariant($"learning rate × {scaling.FinalFactor ?? 1:0.##} at the end"));
        return string.Join("; ", parts);
    }

    private string DescribeLength(int workers, double stepsPerWorker)
    {
        List<string> parts = [];
        AddIfKnown(Math.Round(plan.Epochs, 2), plan.Epochs == 1 ? "epoch" : "epochs");
        if (HasOwnData)
        {
            AddIfKnown(plan.Request!.SamplesOfAllEpochs, plan.Unit);
            AddIfKnown(plan.Steps, "steps on this worker's own data");
        }
        else
        {
            if (plan.Unit != "steps" && !plan.HasNoLength)
                AddIfKnown(plan.Ledger.Plan.Total, plan.Unit);
            AddIfKnown(stepsPerWorker, $"steps for each of {workers} equal workers");
        }

        return string.Join(", ", parts);

        void AddIfKnown(double count, string unit)
        {
            if (count > 0)
                parts.Add(Invariant($"{count:#,0.##} {unit}"));
        }
    }
}
