namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The time that one tuned worker needs for a validation loss, divided by the time of a training with its end.</summary>
internal sealed class SpeedUp(Study study)
{
    /// <summary>The lengths of the single worker's runs, each with its own schedule, and where the search for its rate begins.</summary>
    private static readonly (int Steps, double Rate)[] Runs =
        [(100, 0.004), (500, 0.008), (1000, 0.008), (2000, 0.008), (4000, 0.008), (8000, 0.004), (16_000, 0.004)];

    /// <summary>The median loss of one worker after each number of steps.</summary>
    public (int Steps, double Loss)[] Alone => field ??=
    [
        .. from run in Runs
           let tuned = study.Tuned(new Recipe { Steps = run.Steps, Rate = run.Rate }.Alone, Knob.Rate)
           let losses = study.Results(tuned).Select(figures => figures.Loss).Order().ToArray()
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
