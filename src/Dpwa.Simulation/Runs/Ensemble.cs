using Dpwa.Simulation.Problems;

namespace Dpwa.Simulation.Runs;

/// <summary>Computes statistics over all models. Its memory is reused in every round.</summary>
internal sealed class Ensemble(IProblem problem)
{
    private readonly double[] _mean = new double[problem.Dimension];

    /// <summary>The last calculated average.</summary>
    public ReadOnlySpan<double> Mean => _mean;

    /// <summary>Returns the statistics of the running workers.</summary>
    /// <param name="modelOf">Returns the model of a worker.</param>
    /// <param name="workers">The indexes of the running workers.</param>
    /// <param name="losses">The last loss of each worker. Before the first step, it is that of <see cref="Losses"/>.</param>
    /// <param name="figures">The other statistics. This method adds the distance, the losses and the number of running workers.</param>
    public RoundFigures Look(ModelOf modelOf, IReadOnlyList<int> workers, double[] losses, RoundFigures figures)
    {
        Average(modelOf, workers);
        double distance = 0;
        double loss = 0;
        foreach (int worker in workers)
        {
            ReadOnlySpan<float> x = modelOf(worker);
            for (int i = 0; i < x.Length; i++)
                distance += (x[i] - _mean[i]) * (x[i] - _mean[i]);
            loss += losses[worker];
        }

        return figures with
        {
            ConsensusDistance = distance,
            Loss = problem.Loss(_mean),
            WorkerLoss = loss / workers.Count,
            Up = workers.Count,
        };
    }

    /// <summary>
    /// Returns the loss of each worker's model on all data. Equal models are evaluated only once, because this takes long.
    /// </summary>
    public double[] Losses(ModelOf modelOf, int workers)
    {
        double[] losses = new double[workers];
        for (int worker = 0; worker < workers; worker++)
        {
            if (worker > 0 && modelOf(worker).SequenceEqual(modelOf(worker - 1)))
            {
                losses[worker] = losses[worker - 1];
                continue;
            }

            Average(modelOf, [worker]);
            losses[worker] = problem.Loss(_mean);
        }

        return losses;
    }

    /// <summary>Calculates the average of some models.</summary>
    public void Average(ModelOf modelOf, IReadOnlyList<int> workers)
    {
        _mean.AsSpan().Clear();
        foreach (int worker in workers)
        {
            ReadOnlySpan<float> x = modelOf(worker);
            for (int i = 0; i < x.Length; i++)
                _mean[i] += x[i];
        }

        foreach (ref double value in _mean.AsSpan())
            value /= workers.Count;
    }

    public delegate Span<float> ModelOf(int worker);
}
