using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using static System.FormattableString;

namespace Dpwa.Training;

/// <summary>Applies the <see cref="ScalingRule"/> to the live workers, and says so. Only the training thread calls the methods.</summary>
/// <remarks>
/// The <i>recipe</i> is the optimizer's settings as the program has chosen them, and the <i>factor</i> multiplies its
/// learning rate. Workers come and go, so <see cref="Next"/> computes the factor again for each step. A factor that the
/// user has set in the options replaces that of the rule.
/// </remarks>
internal sealed class RecipeScaling(WorkerContext context, Heartbeats heartbeats, DataShard shard)
{
    /// <summary>The part of the run over which β1 falls.</summary>
    private const double Beta1Ramp = 0.3;

    /// <summary>After this progress, the factor falls only because the workers finish.</summary>
    private const double NearlyDone = 0.9;

    // Workers arrive one by one, so a new factor is logged only after it has lasted for this share of the run, or for this time.
    private const double ProgressUntilLogged = 0.15;
    private static readonly TimeSpan TimeUntilLogged = TimeSpan.FromSeconds(30);

    private ScalingRule _rule;

    /// <summary>When the current rule is logged; null if it has been.</summary>
    private (TimeSpan Time, double Progress)? _logsAt;
    private double? _loggedFactor;

    /// <summary>The factor of the last step, for any thread.</summary>
    public double Factor { get; private set; } = 1;

    /// <summary>The factor for the summary; null if the program applies none.</summary>
    public double? FinalFactor { get; private set; }

    /// <inheritdoc cref="OptimizerScale.Beta1Phase"/>
    public double Beta1Phase { get; private set; }

    /// <summary>The number of workers, including those that have not been discovered yet.</summary>
    public int WorldSize => Math.Max(shard.WorldSize, context.Peers.WorkerCount);

    private double? GivenFactor => context.Options.LearningRateFactor;

    private bool IsSparse => heartbeats.Header.Method.IsSparse;

    /// <summary>Returns the scale for the next step.</summary>
    /// <param name="kind">The optimizer.</param>
    /// <param name="mode">How far it is adapted.</param>
    /// <param name="progress">The progress of the run, from 0 to 1.</param>
    /// <param name="workers">The number of workers that train.</param>
    /// <param name="split">The steps of any workers that make one step of the recipe; null for one of each worker.</param>
    public OptimizerScale Next(OptimizerKind kind, ScalingMode mode, double progress, int workers, double? split)
    {
        if (kind == OptimizerKind.None || (mode == ScalingMode.Manual && GivenFactor is null))
            return OptimizerScale.None;

        heartbeats.AnnouncesFirstStep = true;
        var rule = new ScalingRule(kind, mode, IsSparse, workers, split ?? workers);
        if (rule != _rule)
            _logsAt = (context.Now + TimeUntilLogged, progress + ProgressUntilLogged);
        _rule = rule;

        Factor = ScalingRule.Ramped(GivenFactor ?? rule.Factor(), progress);
        if (progress < NearlyDone || FinalFactor is null)
        {
            FinalFactor = Factor;
            LogChange(progress, split ?? WorldSize);
        }

        if (mode == ScalingMode.Manual)
            return OptimizerScale.None with { LearningRate = Factor };

        bool lowersBeta1 = rule is { Kind: OptimizerKind.Adam, Mode: ScalingMode.Full, IsSparse: true };
        Beta1Phase = lowersBeta1 ? Math.Min(1, progress / Beta1Ramp) : 0;
        return new OptimizerScale
        {
            LearningRate = Factor,
            WeightDecay = rule.WeightDecay(Factor),
            Workers = workers,
            Beta1Phase = Beta1Phase,

            // Adam's bias correction assumes a constant β2, so absent workers count too.
            Beta2Power = WorldSize / split ?? 1,
        };
    }

    /// <summary>Returns the factor that the run has if all workers take part. Call it after the first <see cref="Next"/>.</summary>
    public double PlannedFactor(double split) => GivenFactor ?? RuleForAll(split).Factor();

    /// <summary>Logs the details of the <see cref="PlannedFactor"/>.</summary>
    public void LogDetails(double split)
    {
        double factor = PlannedFactor(split);
        context.Log.FactorPlan(factor, WorldSize, DescribeRamp(factor));

        // The short last batch of an epoch can make the split a little less than a whole number.
        bool takesFewerSteps = WorldSize > Math.Ceiling(split);
        double cautious = RuleForAll(split).FactorForCautiousRate();
        if (GivenFactor is null && takesFewerSteps && cautious != factor)
            context.Log.CautiousFactor(cautious);
    }

    /// <summary>Returns the rule that applies if all workers take part.</summary>
    public ScalingRule RuleForAll(double split) => _rule with { Workers = WorldSize, Split = split, IsSparse = IsSparse };

    private static string DescribeRamp(double factor) => Math.Round(factor, 2) > 1
        ? Invariant($", rising from × 1 over the first {100 * ScalingRule.Ramp:0} % of the run")
        : "";

    /// <summary>Logs the factor if workers are absent or have come back, so that it differs from the last one in the log.</summary>
    private void LogChange(double progress, double split)
    {
        bool isDue = _logsAt is { } due && (context.Now >= due.Time || progress >= due.Progress);
        if (!isDue || GivenFactor is not null)
            return;
        _logsAt = null;
        double before = _loggedFactor ?? PlannedFactor(split);
        double factor = _rule.Factor();
        _loggedFactor = factor;
        if (factor != before && heartbeats.View.IsMain)
            context.Log.FactorChanged(factor, _rule.Workers, WorldSize);
    }
}
