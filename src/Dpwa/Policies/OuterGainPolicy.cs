namespace Dpwa.Policies;

/// <summary>
/// Decides whether the outer optimizer runs, and with which gain. If a value is averaged only every few steps, each worker's own noise
/// limits the learning rate, and more workers help only if the averaged progress is amplified. The more often it is averaged, the smaller
/// the gain must be: at every second step, a gain of 3 harms Muon and fine-tuning, and one of 1.5 does not.
/// </summary>
internal sealed class OuterGainPolicy(DpwaOptions options)
{
    /// <summary>The largest gain that has been measured, with eight workers.</summary>
    private const double MaxGain = 4;

    /// <summary>The number of steps without a gain after a jump or an outlier, whose damage must not be amplified.</summary>
    private const int CalmSteps = 50;

    private readonly bool _isAllowed = options is { Exchange: ExchangeKind.Swap, Policies.OuterOptimizer: true, OuterGain: not 1 };

    /// <summary>
    /// The averaging interval by the shared clock rather than by own steps, so that a straggler decides like its peers.
    /// </summary>
    private readonly AveragingRate _rate = new();
    private double _automatic;
    private int _disturbed;
    private bool _isRare;

    /// <summary>
    /// The averaging interval, in steps, at which the outer optimizer starts. It stops below 90 % of this. Tests set it to
    /// 0.
    /// </summary>
    public double MinSteps { get; set; } = 1.25;

    /// <summary>The gain; 0 while the outer optimizer is off.</summary>
    public double Gain => _isAllowed && _isRare && _disturbed == 0 ? options.OuterGain ?? _automatic : 0;

    public void Stepped() => _disturbed = Math.Max(0, _disturbed - 1);

    /// <summary>Records a jump or an outlier, in this worker or in a peer.</summary>
    public void Disturbed() => _disturbed = CalmSteps;

    /// <summary>Records an exchange that has averaged a share of the model, from 0 to 1.</summary>
    /// <param name="share">The share.</param>
    /// <param name="limit">The limit on its size.</param>
    /// <param name="clock">The common clock.</param>
    /// <param name="workers">The number of live workers, at least 2.</param>
    public void Averaged(double share, FragmentLimit limit, double clock, int workers)
    {
        _rate.Averaged(share, limit, (long)clock);
        double steps = _rate.StepsPerModel ?? 1;
        _isRare = _rate.IsFragmented && steps >= (_isRare ? 0.9 * MinSteps : MinSteps);

        // Fitted to the best gains for 2 to 8 workers and 1.5 to 70 steps; see docs/results.md.
        _automatic = Math.Min(MaxGain, Math.Min(1.5 * Math.Sqrt(workers), 1.2 * Math.Pow(steps, 0.4)));
    }
}
