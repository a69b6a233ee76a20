using Dpwa.Hosting;
using Dpwa.Monitoring;
using TorchSharp.Modules;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Keeps the moving averages of a training in step with its run.</summary>
/// <param name="all">The averages.</param>
/// <param name="worker">The worker.</param>
/// <param name="stretch">The recipe's steps in each global step; null if each step of this worker is one of the recipe.</param>
internal sealed class Averages(List<MovingAverage> all, Worker worker, double? stretch)
{
    private double _updatedAt;

    /// <summary>The global steps since the last update.</summary>
    private double Lag => worker.View.Metrics.Step - _updatedAt;

    /// <summary>The program may have loaded pretrained weights since it created the averages.</summary>
    public void BeforeEntry()
    {
        if (!worker.Checkpoints.HasLoaded)
            all.ForEach(average => average.Restart());
    }

    public void AfterEntry(bool areStale)
    {
        if (areStale && all is not [])
        {
            worker.Log.RestartsAverage();
            all.ForEach(average => average.Restart());
        }

        all.ForEach(average => average.Complete());
        _updatedAt = worker.View.Metrics.Step;
    }

    /// <summary>Updates the averages after an exchange, except those whose optimizers were all idle, as a GAN's generator may be.</summary>
    public void AfterStep(ScaledStep step)
    {
        foreach (MovingAverage average in all.Where(average => !step.Remaining.Any() || step.Stepped.Any(one => Trains(one, average))))
            average.Update(Lag * stretch ?? 1);
        _updatedAt = worker.View.Metrics.Step;
    }

    /// <summary>With sparse gossip, the final average is the saver's own, which may have paused while the others went on.</summary>
    public void AfterMerge(MergeResult result)
    {
        if (result is { Saves: true, HasStaleAverages: true } && Lag != 0)
            all.ForEach(average => average.Update(Lag * stretch ?? 1));
    }

    private static bool Trains(OptimizerHelper optimizer, MovingAverage average) =>
        optimizer.parameters().IntersectBy(average.Averaged.Select(pair => pair.Weight.Handle), parameter => parameter.Handle).Any();
}
