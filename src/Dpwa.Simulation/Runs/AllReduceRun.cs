using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Simulation.Problems;

namespace Dpwa.Simulation.Runs;

/// <summary>
/// One repetition of the baseline, which averages all models synchronously after every step. A round is one step of all workers, however
/// long it takes.
/// </summary>
internal sealed class AllReduceRun(SimulationSettings settings, int seed)
{
    private readonly IProblem _problem = settings.Problem.Create(settings.Options.Workers.Count, seed);

    public SimulationRun Run(CancellationToken ct)
    {
        int workers = settings.Options.Workers.Count;
        int[] all = [.. Enumerable.Range(0, workers)];
        float[] models = new float[workers * _problem.Dimension];
        var ensemble = new Ensemble(_problem);
        var rounds = new List<RoundFigures>();
        foreach (int worker in all)
            _problem.Start(worker, Model(worker));
        double[] losses = ensemble.Losses(Model, workers);
        rounds.Add(ensemble.Look(Model, all, losses, default));

        long parameters = ParameterLayout.Flat(_problem.Dimension).PayloadLength;
        double bytes = AllReduceTime.Bytes(AllReduceTime.Hosts(settings.Network, workers), parameters) / settings.Network.WorkersPerHost;
        TimeSpan step = all.Max(settings.StepTimeOf) + AllReduceTime.Of(settings.Network, workers, parameters, seed);
        for (int round = 1; round <= settings.Rounds; round++)
        {
            ct.ThrowIfCancellationRequested();
            foreach (int worker in all)
                losses[worker] = _problem.Step(worker, Model(worker));
            ensemble.Average(Model, all);
            for (int i = 0; i < models.Length; i++)
                models[i] = (float)ensemble.Mean[i % _problem.Dimension];
            rounds.Add(
                ensemble.Look(
                    Model,
                    all,
                    losses,
                    new()
                    {
                        Round = round,
                        Time = step.TotalSeconds * round,
                        BytesPerWorker = bytes * round,
                        Steps = (double)workers * round,
                    })
            );
        }

        ulong trace = 0;
        foreach (float value in models)
            trace = NormalStream.Key((long)trace, BitConverter.SingleToInt32Bits(value));
        return new(trace, rounds);

        Span<float> Model(int worker) => models.AsSpan(worker * _problem.Dimension, _problem.Dimension);
    }
}
