using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using static System.FormattableString;

namespace Dpwa.Run.Training;

/// <summary>The source of the learning-rate factor, unless <c>lr_factor</c> fixes it. The values are part of the C interface.</summary>
internal enum FactorSource
{
    SlowStart,

    /// <summary>The loss says nothing about the rate, as in a GAN or in reinforcement learning.</summary>
    Progress,

    /// <summary>Each worker has its own data, so a higher rate would only drive the models apart.</summary>
    None,
}

/// <summary>Adapts the optimizer's settings to the number of workers, and says so. Only the training thread calls the methods.</summary>
internal sealed class RecipeScaling(WorkerContext context, Heartbeats heartbeats, ReplicaClock clock, DataShard shard)
{
    private const double MaxFactor = 8;

    /// <summary>The part of the run in which Adam's factor rises to √N without a trend in the loss. β1 falls until its end too.</summary>
    private const double RampStart = 0.1, RampEnd = 0.3;

    /// <summary>After this progress, the factor falls only because the workers finish.</summary>
    private const double NearlyDone = 0.9;

    /// <summary>The steps after which a program should have reported a loss. On a GPU, it arrives a few steps late.</summary>
    private const int StepsUntilLoss = 20;

    private readonly SlowStart _slowStart = new();
    private (OptimizerKind Kind, FactorSource Source) _optimizer;
    private FactorState _state;

    /// <summary>The factor of the last step, for any thread.</summary>
    public double Factor { get; private set; } = 1;

    /// <summary>The factor for the summary; null if the program applies none.</summary>
    public double? FinalFactor { get; private set; }

    /// <inheritdoc cref="OptimizerScale.Beta1Phase"/>
    public double Beta1Phase { get; private set; }

    /// <summary>The number of workers, including those that have not been discovered yet.</summary>
    public int WorldSize => Math.Max(shard.WorldSize, context.Peers.WorkerCount);

    private bool IsSparse => heartbeats.Stamp.Method.IsSparse;

    /// <summary>Returns the scale for the next step.</summary>
    /// <param name="kind">The optimizer.</param>
    /// <param name="source">The source of the factor.</param>
    /// <param name="progress">The progress of the run, from 0 to 1.</param>
    /// <param name="split">The steps of any workers that make one step of the recipe; null for one of each worker.</param>
    /// <param name="totals">The losses so far.</param>
    public OptimizerScale Next(OptimizerKind kind, FactorSource source, double progress, double? split, in Tally totals)
    {
        _optimizer = (kind, source);
        double? given = context.Options.LearningRateFactor;
        if (kind == OptimizerKind.None || (source == FactorSource.None && given is null))
            return OptimizerScale.None;

        heartbeats.AnnouncesFirstStep = true;
        int workers = heartbeats.Trainers;
        Factor = given ?? Decide(progress, workers, CeilingOf(workers, split ?? workers), totals);
        FinalFactor = progress < NearlyDone ? Factor : FinalFactor ?? Factor;
        Beta1Phase = _optimizer == (OptimizerKind.Adam, FactorSource.SlowStart) && IsSparse ? Math.Min(1, progress / RampEnd) : 0;
        return source == FactorSource.None ? OptimizerScale.None with { LearningRate = Factor } : new()
        {
            LearningRate = Factor,
            WeightDecay = kind == OptimizerKind.Sgd ? 1 : 1 / Math.Sqrt(split ?? workers),
            Workers = workers,
            Beta1Phase = Beta1Phase,

            // Adam's bias correction assumes a constant β2, so absent workers count too.
            Beta2Power = WorldSize / split ?? 1,
        };
    }

    /// <summary>Returns a sentence about the factor for the start of the run.</summary>
    public string Describe(int workers, double split)
    {
        double ceiling = CeilingOf(workers, split);
        if (context.Options.LearningRateFactor is { } given)
            return Invariant($"The learning rate is multiplied by {given:0.##}, as lr_factor says");
        ceiling = _optimizer.Source == FactorSource.Progress ? Math.Min(ceiling, UsualFactor(workers)) : ceiling;
        return Invariant($"The learning rate is multiplied by {(ceiling > 1 ? "1 at first, and by up to " : "")}{ceiling:0.##}")
            + (_optimizer.Kind == OptimizerKind.Sgd && workers > split
                ? Invariant($"; if yours is cautious, SGD does better with --lr-factor {Math.Min(MaxFactor, workers / split):0.#}")
                : "; to choose the factor, pass --lr-factor");
    }

    private double Decide(double progress, int workers, double ceiling, in Tally totals)
    {
        double usual = double.Lerp(1, UsualFactor(workers), Math.Clamp((progress - RampStart) / (RampEnd - RampStart), 0, 1));
        if (_optimizer.Source == FactorSource.Progress)
            return Math.Min(ceiling, usual);

        // An early rise costs a tuned recipe a little, and only the lower β1 of sparse gossip makes up for that.
        _slowStart.NeedsEvidence = Beta1Phase == 0;
        _slowStart.MayTry = _optimizer.Kind == OptimizerKind.Adam;
        double before = _state.Factor(usual, ceiling);
        _state = clock.JoinFactor(_slowStart.Next(clock.JoinFactor(_state), progress, totals, workers, usual, ceiling));
        double factor = _state.Factor(usual, ceiling);
        WorkerLog? log = heartbeats.View.IsMain && FinalFactor is not null ? context.Log.Visible : null;
        if (factor != before)
            log?.FactorChanged(factor, 100 * progress, factor < before ? ExplainFall(factor, workers, ceiling) : "");
        if (totals.LossSteps == 0 && clock.Step > StepsUntilLoss && ceiling > 1.01 * UsualFactor(workers))
            log?.Once("no loss")?.NoLoss(UsualFactor(workers), ceiling);
        return factor;
    }

    private string ExplainFall(double factor, int workers, double ceiling)
    {
        double later = _state.Factor(UsualFactor(workers), ceiling);
        return ", because the loss has not fallen clearly" + (later > factor ? Invariant($". It will rise slowly to × {later:0.#}") : "");
    }

    /// <summary>Once gradients are mostly noise, which an all-reduce would lower by √N, Adam is √N times slower without one.</summary>
    private double UsualFactor(int workers) => _optimizer.Kind == OptimizerKind.Adam ? Math.Sqrt(Math.Min(workers, MaxFactor)) : 1;

    /// <summary>
    /// Returns the factor that reproduces one process (arXiv 2205.10287). SGD gets less, because its loss keeps falling at a rate that
    /// harms the final model, most of all with sparse gossip, which already adds up the workers' steps.
    /// </summary>
    private double CeilingOf(int workers, double split) => _optimizer.Kind == OptimizerKind.Sgd
        ? Math.Min(workers / split, IsSparse ? 1 : Math.Sqrt(Math.Min(MaxFactor, workers / split)))
        : Math.Min(MaxFactor, workers / Math.Sqrt(split));
}
