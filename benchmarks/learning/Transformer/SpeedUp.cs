namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The time that one tuned worker needs for a validation loss, divided by the time of a training with its end.</summary>
/// <param name="study">The results.</param>
/// <param name="width">The width of the transformer.</param>
/// <param name="runs">The lengths of the single worker's runs, each with its own schedule, and its first guess of the rate.</param>
/// <param name="maxSeeds">The limit of the seeds.</param>
internal sealed class SpeedUp(
    Study study, int width = Recipe.UsualWidth, (int Steps, double Rate)[]? runs = null, int maxSeeds = int.MaxValue)
{
    private static readonly (int Steps, double Rate)[] UsualRuns =
        [(100, 0.004), (500, 0.008), (1000, 0.008), (2000, 0.008), (4000, 0.008), (8000, 0.004), (16_000, 0.004)];

    /// <summary>The median loss of one worker after each number of steps.</summary>
    public (int Steps, double Loss)[] Alone => field ??=
    [
        .. from run in runs ?? UsualRuns
           let tuned = study.Tuned(new Recipe { Width = width, Steps = run.Steps, Rate = run.Rate }.Alone, Knob.Rate, Knob.Beta1)
           let losses = study.Results(tuned, maxSeeds).Select(figures => figures.Loss).Order().ToArray()
           select (run.Steps, losses[losses.Length / 2]),
    ];

    /// <summary>Returns the speed-up of a training of so many steps. It interpolates in the logarithm of the steps.</summary>
    public double Of(Figures figures, int steps)
    {
        int next = Math.Clamp(Alone.Count(run => run.Loss > figures.Loss), 1, Alone.Length - 1);
        (int Steps, double Loss) shorter = Alone[next - 1], longer = Alone[next];
        double share = (shorter.Loss - figures.Loss) / (shorter.Loss - longer.Loss);
        return shorter.Steps * Math.Pow((double)longer.Steps / shorter.Steps, share) / (steps + figures.MergeTime);
    }
}
