namespace Dpwa.Run.Progress;

/// <summary>
/// The decisions of the <see cref="SlowStart"/>. They are part of the ledger, so they travel with the weights, also into checkpoints. Each
/// member only grows, so any worker can decide, and all agree.
/// </summary>
/// <param name="Level">The number of times that the factor has risen by √2.</param>
/// <param name="Barred">The number of the highest levels that the run no longer uses.</param>
/// <param name="IsUnstable">Whether the loss has risen so clearly that the factor may stay below that for a loss without a trend.</param>
internal readonly record struct FactorState(int Level, int Barred, bool IsUnstable)
{
    /// <summary>The level of the factor 8, the largest that was measured.</summary>
    public const int MaxLevel = 6;

    /// <summary>Returns the factor within some bounds.</summary>
    public double Factor(double usual, double ceiling) =>
        Math.Min(ceiling, Math.Max(IsUnstable ? 1 : usual, Math.Pow(2, Math.Clamp(MaxLevel - Barred, 0, Level) / 2.0)));

    public FactorState Join(FactorState other) =>
        new(Math.Max(Level, other.Level), Math.Max(Barred, other.Barred), IsUnstable || other.IsUnstable);
}

/// <summary>Raises the factor of the learning rate while the run's loss falls, and backs off when it rises.</summary>
/// <remarks>
/// The factor that reproduces one process is right for a cautious rate, and ruins a tuned one. So it is approached in steps, by comparing
/// the mean loss of windows that end 4, 5.7, 8, 11 … % of the run after the last worker has arrived.
/// </remarks>
internal sealed class SlowStart
{
    /// <summary>The end of the first window, and the limit for those that can raise the factor.</summary>
    private const double FirstEnd = 0.04, LastEnd = 0.5;

    /// <summary>The steps of each worker in the shortest window.</summary>
    private const int MinSteps = 6;

    /// <summary>Changes of the loss, in standard errors.</summary>
    private const double Slight = 0.5, Weak = 1.5, Significant = 2, Certain = 3, Sharp = 5, Steep = 8;

    /// <summary>Rises of the loss relative to its size. In a long run, harmless changes of the data are significant too.</summary>
    private const double HarmfulRise = 0.02, SharpRise = 0.5;

    /// <summary>The windows in which a short run may raise its factor on trial.</summary>
    private const int TrialWindows = 4;

    /// <summary>Leaves only the factor for a loss without a trend.</summary>
    private static readonly FactorState Withdrawn = new(0, FactorState.MaxLevel, false);

    private Window _first, _long, _short;
    private FactorState? _limits;
    private double _origin, _start, _steepest;
    private int _mostWorkers, _knownLevel, _windows;

    /// <summary>Whether the first rise waits for a falling loss too. Otherwise, it follows the first window.</summary>
    public bool NeedsEvidence { get; set; }

    /// <summary>Whether a short run, whose windows are too noisy to show a slow fall, may raise its factor on trial.</summary>
    public bool MayTry { get; set; }

    /// <summary>Returns the state for the next step.</summary>
    /// <param name="state">The state in the ledger, which a peer may have changed.</param>
    /// <param name="progress">The progress of the run, from 0 to 1.</param>
    /// <param name="totals">The sums over the steps of all workers.</param>
    /// <param name="workers">The number of workers that train.</param>
    /// <param name="usual">The factor for a loss without a trend.</param>
    /// <param name="ceiling">The limit of the factor.</param>
    public FactorState Next(FactorState state, double progress, in Tally totals, int workers, double usual, double ceiling)
    {
        RestartIfChanged(state, progress, totals, workers);
        double factor = state.Factor(usual, ceiling), end = _origin + Math.Max(FirstEnd, Math.Sqrt(2) * (_start - _origin));
        if (_short.StepsUntil(totals) >= MinSteps * workers && _short.Close(totals) is { Fall: < -Sharp, Rise: > SharpRise }
            && !(_short.Mean <= _long.Mean))
            return BackOff(state, factor, isCertain: true);

        // If a peer has just judged about the same window, this worker only keeps in step with it.
        bool isJudged = state.Level != _knownLevel;
        double share = Math.Min((progress - _start) / (end - _start), (double)_long.StepsUntil(totals) / (MinSteps * workers));
        _knownLevel = state.Level;
        if (share < (isJudged ? 0.5 : 1))
            return state;
        (double fall, double rise) = _long.Close(totals);
        _steepest = double.MaxNumber(state.Level == 0 ? 0 : _steepest, fall);
        _first = ++_windows == 1 ? _long : _first;
        _start = progress;
        if (isJudged)
            return state;

        bool isRising = end - _origin < LastEnd;
        if (Limit(state, factor, fall, rise, isRising) is { } limited)
            return limited;
        if (MayTry && _first.Steps < 2 * MinSteps * workers && _steepest < Certain && _mostWorkers < int.MaxValue)
            state = state.Join(Trial(ceiling));
        bool mayRise = fall > Significant || (double.IsNaN(fall) && state == default && !NeedsEvidence);
        return isRising && mayRise && factor < ceiling ? state.Join(new(LevelOf(factor) + 1, 0, false)) : state;
    }

    private static int LevelOf(double factor) => (int)Math.Max(0, 2 * Math.Log2(factor) + 1e-9);

    /// <summary>Halves the factor. Without one, a rise of the loss is the recipe's own.</summary>
    private static FactorState BackOff(FactorState state, double factor, bool isCertain) =>
        factor <= 1 ? state : state.Join(new(LevelOf(factor), FactorState.MaxLevel - Math.Max(0, LevelOf(factor) - 2), isCertain));

    private void RestartIfChanged(FactorState state, double progress, in Tally totals, int workers)
    {
        // A worker that continues a run must not start its rise again.
        if (_mostWorkers == 0 && state != default)
            _mostWorkers = int.MaxValue;
        if (workers > _mostWorkers)
            (_mostWorkers, _origin, _windows) = (workers, progress, 0);

        // After a back-off, the old windows would judge the same rise again. The totals fall if the model is replaced by an older one.
        if (state with { Level = 0 } != _limits || totals.LossSteps < _short.Start.LossSteps)
            (_long, _short, _start, _limits) = (new(totals), new(totals), progress, state with { Level = 0 });
    }

    /// <summary>Lowers or caps the factor if the loss has risen, or its fall has slowed. Otherwise, returns null.</summary>
    private FactorState? Limit(FactorState state, double factor, double fall, double rise, bool isRising)
    {
        if (fall < -Certain && rise > HarmfulRise)
            return BackOff(state, factor, isCertain: true);
        if (isRising && _steepest > Certain && fall < Weak)
            return state.Join(Withdrawn);
        if (fall < -Significant)
            return BackOff(state, factor, isCertain: false);
        if (_steepest > Steep && fall < _steepest / 3)
            return state.Join(new(0, FactorState.MaxLevel - Math.Max(LevelOf(factor), state.Level), false));
        return null;
    }

    /// <summary>Rises in each window on slight evidence, and withdraws all that if the fall does not become significant.</summary>
    private FactorState Trial(double ceiling) => (_windows, _long.FallSince(_first)) switch
    {
        (2, _) or ( <= TrialWindows, > Slight) => new((int)Math.Clamp(Math.Ceiling(2 * Math.Log2(ceiling)), 0, _windows), 0, false),
        (TrialWindows + 1, < Significant) when ceiling > 1 => Withdrawn,
        _ => default,
    };

    /// <summary>The start of the current window, and the mean loss of the one before it.</summary>
    private record struct Window(Tally Start, double Mean = double.NaN, double Variance = 0, double Steps = 0)
    {
        public readonly double FallSince(in Window before) => (before.Mean - Mean) / Math.Sqrt(before.Variance + Variance);

        public readonly long StepsUntil(in Tally totals) => totals.LossSteps - Start.LossSteps;

        /// <summary>Starts the next window. Returns the fall in standard errors and the relative rise, which are NaN at first.</summary>
        public (double Fall, double Rise) Close(in Tally totals)
        {
            Window before = this;
            double steps = StepsUntil(totals), variance = Math.Max(0, totals.LossVariance - Start.LossVariance) / (steps * steps);
            this = new(totals, (totals.LossSum - Start.LossSum) / steps, variance + double.Epsilon, steps);
            return (FallSince(before), (Mean - before.Mean) / Math.Abs(before.Mean));
        }
    }
}
