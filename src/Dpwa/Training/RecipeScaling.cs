using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Replication;

namespace Dpwa.Training;

/// <summary>The workers that share the recipe in a step.</summary>
/// <param name="Workers">The number of workers that train.</param>
/// <param name="Split">The steps of any workers that make one step of the recipe; null for one of each worker.</param>
/// <param name="RelativeDataSize">See <see cref="MembershipSnapshot.RelativeDataSize"/>. It is null unless each has its own data.</param>
internal readonly record struct Trainers(int Workers, double? Split, double? RelativeDataSize);

/// <summary>Applies the <see cref="ScalingRule"/> to the live workers. Only the training thread calls the methods.</summary>
/// <remarks>
/// The <i>recipe</i> is the optimizer's settings as the program has chosen them, and the <i>factor</i> multiplies its
/// learning rate. Workers come and go, so <see cref="Next"/> computes the factor again for each step. A factor that the
/// user has set in the options replaces that of the rule.
/// </remarks>
internal sealed class RecipeScaling(WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, DataShard shard)
{
    /// <summary>After this progress, the factor falls only because the workers finish.</summary>
    public const double NearlyDone = 0.9;

    /// <summary>The part of the run over which β1 falls.</summary>
    private const double Beta1Ramp = 0.3;

    private const double NoticeableLead = 0.1;

    /// <summary>A slope spans two steps besides its lag, and may arrive from a GPU one step later.</summary>
    private const int StepsInSlope = Slope.Lag + 3;

    private readonly SlopeBoost _boost = new();
    private (double Sum, long Steps) _followed;

    /// <summary>The rule of the last step.</summary>
    public ScalingRule Rule { get; private set; }

    /// <summary>The factor of the last step, for any thread.</summary>
    public double Factor { get; private set; } = 1;

    /// <summary>The factor for the summary; null if the program applies none.</summary>
    public double? FinalFactor { get; private set; }

    /// <summary>The mean factor, including the ramp; null unless it has followed the slope.</summary>
    public double? MeanFactor => _followed.Steps > 0 ? _followed.Sum / _followed.Steps : null;

    /// <summary>Whether the factor has had a <see cref="ScalingRule.SiteWeight"/>.</summary>
    public bool WeightsSites { get; private set; }

    /// <inheritdoc cref="OptimizerScale.Beta1Phase"/>
    public double Beta1Phase { get; private set; }

    /// <summary>The link's shortfall, which sparse gossip records.</summary>
    public LinkShortfall Link { get; } = new();

    /// <summary>The part of <see cref="LinkShortfall.Lead"/> that the learning rate has made room for, for any thread.</summary>
    public double Lead { get; private set; }

    /// <summary>The number of workers, including those that have not been discovered yet.</summary>
    public int WorldSize => Math.Max(shard.WorldSize, context.Peers.WorkerCount);

    private double? GivenFactor => context.Options.LearningRateFactor;

    private bool IsSparse => heartbeats.OwnHeader.Method == AnnouncedMethod.Sparse;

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
        Rule = rule;

        bool lowersBeta1 = rule is { Kind: OptimizerKind.Adam, Mode: ScalingMode.Full, IsSparse: true };
        Beta1Phase = lowersBeta1 ? Math.Min(1, progress / Beta1Ramp) : 0;
        double ramped = ScalingRule.Ramped(GivenFactor ?? rule.Factor(), progress);
        Lead = LeadInPlaceOf(ramped);

        double boost = NextBoost(slope ?? Slope.Unknown, progress);
        double common = boost * ramped / (1 + Lead);
        Factor = common * rule.SiteWeight(trainers.RelativeDataSize ?? 1);
        Record(progress, trainers);
        if (mode == ScalingMode.Manual)
            return OptimizerScale.None with { LearningRate = Factor };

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

    /// <summary>Returns the rule that applies if all workers take part.</summary>
    /// <param name="split">See <see cref="Trainers.Split"/>.</param>
    public ScalingRule RuleForAll(double? split) => Rule with { Workers = WorldSize, Split = split ?? WorldSize, IsSparse = IsSparse };

    /// <summary>Returns the factor after the ramp if all workers take part; 1 if the program applies none.</summary>
    public double PlannedFactor(double? split) => FinalFactor is null ? 1 : GivenFactor ?? RuleForAll(split).Factor();

    /// <summary>Returns the lead that takes the place of a part of a factor.</summary>
    /// <remarks>Both lengthen the steps that peers get. A rate that is tuned for one process does not tolerate both in full.</remarks>
    private double LeadInPlaceOf(double factor)
    {
        if (GivenFactor is not null || factor <= 1)
            return 0;
        double lead = Math.Min(Beta1Phase * Link.Lead, factor - 1);
        if (lead > NoticeableLead)
            context.Log.Once("lead")?.PublishesAhead();
        return lead;
    }

    private double NextBoost(Slope slope, double progress)
    {
        // At the start, every rate goes downhill. And a level that has grown at the end of a decay must not multiply the next peak.
        bool waits = progress < ScalingRule.Ramp || slope.HasScheduleRisen;
        double limit = waits || !Rule.FollowsSlope ? 1 : (1 + Lead) * Rule.MaxFactor() / Rule.Factor();

        // The jump to a copied model is no step of the optimizer.
        bool spansJump = ledgers.Step - ledgers.ReplacedAt < StepsInSlope;
        return _boost.Next(spansJump ? double.NaN : slope.Value, limit);
    }

    /// <summary>Keeps the <see cref="Factor"/> for the summary.</summary>
    private void Record(double progress, Trainers trainers)
    {
        WeightsSites |= trainers.RelativeDataSize is not null;
        if (Rule.FollowsSlope)
            _followed = (_followed.Sum + Factor, _followed.Steps + 1);
        if (progress < NearlyDone || FinalFactor is null)
            FinalFactor = Factor;
    }
}
