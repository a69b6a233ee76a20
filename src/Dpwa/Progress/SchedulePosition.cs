namespace Dpwa.Progress;

/// <summary>
/// The position of the learning-rate schedule, from 0 to 1: a smoothed version of the ledger's coverage, which jumps at
/// each exchange. Between exchanges, it advances at the peers' usual rate. It never decreases, and never runs far ahead of
/// the ledger.
/// </summary>
internal sealed class SchedulePosition
{
    /// <summary>The maximum lead over the ledger, in multiples of the usual gain from one exchange.</summary>
    private const int MaxLead = 2;

    /// <summary>The last gains from exchanges, each with the number of steps since the one before.</summary>
    private readonly (double Gain, int Steps)[] _history = new (double, int)[8];
    private double _coverage;
    private double _gainPerStep;
    private double _usualGain;
    private int _gains;
    private int _stepsSinceGain;

    public double Value { get; private set; }

    /// <summary>Advances the position without extrapolating, as after loading a checkpoint.</summary>
    public void Reach(double coverage)
    {
        _coverage = coverage;
        Value = Math.Max(Value, coverage);
    }

    /// <summary>Records a step.</summary>
    /// <param name="coverage">The part of the plan that the model contains now.</param>
    /// <param name="own">The part that this worker's step has added.</param>
    public void Stepped(double coverage, double own)
    {
        const double rounding = 1e-15;
        _stepsSinceGain++;
        double gain = coverage - _coverage - own;
        if (gain > rounding)
            Remember(gain);

        // Never extrapolate to 1, or the last steps would run with a learning rate of 0.
        double limit = coverage + Math.Min(MaxLead * _usualGain, (1 - coverage) / 2);
        Value = Math.Max(Value, Math.Min(Value + own + _gainPerStep, limit));
        Reach(coverage);
    }

    private void Remember(double gain)
    {
        _history[_gains % _history.Length] = (gain, _stepsSinceGain);
        _stepsSinceGain = 0;
        int count = Math.Min(++_gains, _history.Length);
        if (count == 1)
            return;

        // The largest gain is left out, because one from a state transfer or after a partition does not repeat.
        double gains = 0;
        int steps = 0;
        (double Gain, int Steps) largest = default;
        foreach ((double Gain, int Steps) known in _history)
        {
            gains += known.Gain;
            steps += known.Steps;
            largest = known.Gain > largest.Gain ? known : largest;
        }

        _gainPerStep = (gains - largest.Gain) / (steps - largest.Steps);
        _usualGain = (gains - largest.Gain) / (count - 1);
    }
}
