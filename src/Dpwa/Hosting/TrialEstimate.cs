using Dpwa.Methods.OneWay;
using Dpwa.Transport.Streams;

namespace Dpwa.Hosting;

/// <summary>The prediction for one worker on one link.</summary>
/// <param name="Megabits">The upload of the link, in Mbit/s.</param>
/// <param name="TransferTime">T; see <see cref="LinkAdvice.TransferTime"/>.</param>
/// <param name="BytesPerSecond">The worker's upload; null if it is unknown.</param>
/// <param name="BytesOfRun">Its upload in all of its steps; null if that is unknown.</param>
internal sealed record LinkTraffic(double Megabits, double TransferTime, double? BytesPerSecond, double? BytesOfRun)
{
    public double? BytesPerHour => BytesPerSecond * TimeSpan.SecondsPerHour;
}

/// <summary>Predicts a run of equal workers that reach each other directly, from a trial that has measured its step.</summary>
internal sealed class TrialEstimate(TrialReport trial)
{
    private const double BytesPerMegabit = 1e6 / 8;

    /// <summary>The memory for queued updates and for the residuals of the final merge, as benchmarks/memory.py measures it.</summary>
    private const double UpdateBytesPerWeight = 1.5;

    /// <summary>The memory of the engine's threads and buffers, whatever the model.</summary>
    private const double EngineBytes = 45e6;

    private static readonly double[] UsualLinks = [20, 100, 1000];

    public TrialReport Trial => trial;

    public double StepSeconds => trial.StepSeconds!.Value;

    /// <summary>The duration of the training, without its start and its evaluations; null if it is unknown.</summary>
    public double? Seconds => trial.StepsPerWorker * StepSeconds;

    public bool IsSparse => trial.Method == GossipMethods.Sparse;

    /// <summary>The additional host memory of a worker at its peak, mostly its anchor; null unless the method is sparse gossip.</summary>
    public double? HostBytes => IsSparse ? trial.ModelBytes + UpdateBytesPerWeight * trial.Weights + EngineBytes : null;

    /// <summary>Three usual links and the run's upload limit, from the slowest to the fastest.</summary>
    public IReadOnlyList<LinkTraffic> Links
    {
        get
        {
            IEnumerable<double> rates = trial.MaxUpload is { } limit ? UsualLinks.Where(rate => rate < limit).Append(limit) : UsualLinks;
            return [.. rates.Select(On)];
        }
    }

    /// <summary>Returns the upload in Mbit/s at which the weights take so many steps to send.</summary>
    public double MegabitsFor(double transferTime) => On(megabits: 1).TransferTime / transferTime;

    /// <summary>Returns the prediction for a link. A worker sends what its method wants, or else what the link carries.</summary>
    public LinkTraffic On(double megabits)
    {
        double linkRate = megabits * BytesPerMegabit;
        double transferTime = LinkAdvice.TransferTime(trial.Weights, bytesPerStep: linkRate * StepSeconds);
        double usableRate = IsSparse ? SendingRate.UsualUtilization * linkRate : linkRate;
        double? rate = trial.BytesPerStep is { } wanted ? Math.Min(wanted / StepSeconds, usableRate) : null;
        return new LinkTraffic(megabits, transferTime, rate, rate * Seconds);
    }
}
