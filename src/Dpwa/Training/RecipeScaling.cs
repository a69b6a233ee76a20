using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Replication;
using static System.FormattableString;

namespace Dpwa.Training;

/// <summary>The workers that share the recipe in a step.</summary>
/// <param name="Workers">The number of workers that train.</param>
/// <param name="Split">The steps of any workers that make one step of the recipe; null for one of each worker.</param>
/// <param name="RelativeDataSize">See <see cref="MembershipSnapshot.RelativeDataSize"/>. It is null unless each has its own data.</param>
internal readonly record struct Trainers(int Workers, double? Split, double? RelativeDataSize);

/// <summary>Applies the <see cref="ScalingRule"/> to the live workers, and says so. Only the training thread calls the methods.</summary>
/// <remarks>
/// The <i>recipe</i> is the optimizer's settings as the program has chosen them, and the <i>factor</i> multiplies its
/// learning rate. Workers come and go, so <see cref="Next"/> computes the factor again for each step. A factor that the
/// user has set in the options replaces that of the rule.
/// </remarks>
internal sealed class RecipeScaling(WorkerContext context, Heartbeats heartbeats, ReplicaHistory history, DataShard shard)
{
    /// <summary>The part of the run over which β1 falls.</summary>
    private const double Beta1Ramp = 0.3;

    /// <summary>After this progress, the factor falls only because the workers finish.</summary>
    private const double NearlyDone = 0.9;

    // Workers arrive one by one, so their number is reported only after it has lasted for this share of the run, or for this time.
    private const double ProgressUntilSettled = 0.15;
    private static readonly TimeSpan TimeUntilSettled = TimeSpan.FromSeconds(30);

    /// <summary>A slope spans two steps besides its lag, and may arrive from a GPU one step later.</summary>
    private const int StepsInSlope = Slope.Lag + 3;

    private readonly SlopeBoost _boost = new();
    private ScalingRule _rule;

    /// <summary>When the current rule will have lasted; null if it has.</summary>
    private (TimeSpan Time, double Progress)? _settlesAt;
    private string? _loggedFactor;
    private (double Sum, long Steps) _followed;

    /// <summary>The factor of the last step, for any thread.</summary>
    public double Factor { get; private set; } = 1;

    /// <summary>The factor for the summary; null if the program applies none.</summary>
    public double? FinalFactor { get; private set; }

    /// <summary>The mean factor, including the ramp; null unless it has followed the slope.</summary>
    public double? MeanFactor => _followed.Steps > 0 ? _followed.Sum / _followed.Steps : null;

    /// <summary>Whether the factor has had a <see cref="ScalingRule.SiteWeight"/>.</summary>
    public bool WeightsSites { get; private set; }

    /// <summary>The rule for the workers that train; null while they may still be arriving.</summary>
    public ScalingRule? SettledRule => _settlesAt is null || _rule.Workers == WorldSize ? _rule : null;

    /// <inheritdoc cref="OptimizerScale.Beta1Phase"/>
    public double Beta1Phase { get; private set; }

    /// <summary>The number of workers, including those that have not been discovered yet.</summary>
    public int WorldSize => Math.Max(shard.WorldSize, context.Peers.WorkerCount);

    private double? GivenFactor => context.Options.LearningRateFactor;

    private bool IsSparse => heartbeats.Identity.Method == AnnouncedMethod.Sparse;

    /// <summary>Returns the scale for the next step.</summary>
    /// <param name="kind">The optimizer.</param>
    /// <param name="mode">How far it is adapted.</param>
    /// <param name="slope">That of the last step; null if the adapter never measures it.</param>
    /// <param name="progress">The progress of the run, from 0 to 1.</param>
    /// <param name="trainers">The workers that train.</param>
    public OptimizerScale Next(OptimizerKind kind, ScalingMode mode, Slope? slope, double progress, Trainers trainers)
    {
        bool leavesUnchanged = mode == ScalingMode.Manual && GivenFactor is null && trainers.RelativeDataSize is null && !WeightsSites;
        if (kind == OptimizerKind.None || leavesUnchanged)
            return OptimizerScale.None;

        heartbeats.AnnouncesFirstStep = true;
        var rule = new ScalingRule(kind, mode, IsSparse, trainers.Workers, trainers.Split ?? trainers.Workers)
        {
            HasSlope = slope is not null && GivenFactor is null,
        };
        if (rule != _rule)
            _settlesAt = (context.Now + TimeUntilSettled, progress + ProgressUntilSettled);
        _rule = rule;

        double boost = NextBoost(slope ?? Slope.Unknown, progress);
        double common = boost * ScalingRule.Ramped(GivenFactor ?? rule.Factor(), progress);
        Factor = common * rule.SiteWeight(trainers.RelativeDataSize ?? 1);
        Record(progress, trainers);
        if (mode == ScalingMode.Manual)
            return OptimizerScale.None with { LearningRate = Factor };

        bool lowersBeta1 = rule is { Kind: OptimizerKind.Adam, Mode: ScalingMode.Full, IsSparse: true };
        Beta1Phase = lowersBeta1 ? Math.Min(1, progress / Beta1Ramp) : 0;
        return new OptimizerScale
        {
            LearningRate = Factor,
            WeightDecay = rule.WeightDecay(common),
            Workers = trainers.Workers,
            Beta1Phase = Beta1Phase,

            // Adam's bias correction assumes a constant β2, so absent workers count too.
            Beta2Power = WorldSize / trainers.Split ?? 1,
            Boost = boost,
            NeedsSlope = rule.FollowsSlope,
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
        if (GivenFactor is null && takesFewerSteps && RuleForAll(split).FactorForCautiousRate() is { } cautious && cautious != factor)
            context.Log.CautiousFactor(cautious);
    }

    /// <summary>Returns the rule that applies if all workers take part.</summary>
    public ScalingRule RuleForAll(double split) => _rule with { Workers = WorldSize, Split = split, IsSparse = IsSparse };

    private static string DescribeRamp(double factor) => Math.Round(factor, 2) > 1
        ? Invariant($", rising from × 1 over the first {100 * ScalingRule.Ramp:0} % of the run")
        : "";

    private double NextBoost(Slope slope, double progress)
    {
        // At the start, every rate goes downhill. And a level that has grown at the end of a decay must not multiply the next peak.
        bool waits = progress < ScalingRule.Ramp || slope.HasScheduleRisen;
        double limit = waits ? 1 : _rule.MaxFactor() / _rule.Factor();

        // The jump to a copied model is no step of the optimizer.
        bool spansJump = history.Step - history.ReplacedAt < StepsInSlope;
        return _boost.Next(spansJump ? double.NaN : slope.Value, limit);
    }

    /// <summary>Keeps the <see cref="Factor"/> for the summary and the log.</summary>
    private void Record(double progress, Trainers trainers)
    {
        WeightsSites |= trainers.RelativeDataSize is not null;
        if (_rule.FollowsSlope)
            _followed = (_followed.Sum + Factor, _followed.Steps + 1);
        if (progress < NearlyDone || FinalFactor is null)
        {
            FinalFactor = Factor;
            LogChange(progress, trainers.Split ?? WorldSize);
        }
    }

    /// <summary>Logs the factor if workers are absent or have come back, so that it differs from the last one in the log.</summary>
    private void LogChange(double progress, double split)
    {
        bool hasSettled = _settlesAt is { } due && (context.Now >= due.Time || progress >= due.Progress);
        if (!hasSettled)
            return;
        _settlesAt = null;
        string before = _loggedFactor ?? RuleForAll(split).Describe();
        _loggedFactor = _rule.Describe();
        if (_loggedFactor != before && GivenFactor is null && heartbeats.View.IsMain)
            context.Log.FactorChanged(_loggedFactor, _rule.Workers, WorldSize);
    }
}
