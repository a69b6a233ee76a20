using Dpwa.Simulation;
using Dpwa.Simulation.Comparisons;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Simulation;

/// <summary>A simulation without a gradient, as in the theory of gossip: models start at normal values, and steps only add noise.</summary>
internal sealed class RandomWalk
{
    private readonly VirtualModel[] _models;
    private readonly TimeSpan _stepTime;
    private NormalStream _random;

    public RandomWalk(TrainingSettings settings, int workers = 8, int dimension = 4)
    {
        _stepTime = settings.StepTime;
        _random = new(settings.Seed);
        _models = [.. Enumerable.Range(0, workers).Select(_ => new VirtualModel(ParameterLayout.Flat(dimension)))];
        Array.ForEach(_models, model => AddNoise(model, 1));
        Simulation = new(settings, [.. _models.Select(model => new VirtualTrainer(model, () => Step(model)))]);
    }

    public TrainingSimulation Simulation { get; }

    /// <summary>The standard deviation of a step.</summary>
    public double Noise { get; init; }

    /// <summary>true to take each step before <c>UpdateSend</c>; false to take it during the exchange.</summary>
    public bool StepsBeforeSend { get; init; }

    /// <summary>V = Σ‖x_i − x̄‖².</summary>
    public double SquaredDistance => _models.Length * Math.Pow(Models.ConsensusDistance(_models), 2);

    public float[] Mean => [.. Enumerable.Range(0, _models[0].Values().Length).Select(i => _models.Average(model => model.Values()[i]))];

    /// <summary>Runs for the time of some steps. Returns V at the start and after each of them.</summary>
    public double[] Run(int steps)
    {
        List<double> distances = [SquaredDistance];
        for (int step = 0; step < steps; step++)
        {
            if (StepsBeforeSend)
                Array.ForEach(_models, model => AddNoise(model, Noise));
            Simulation.AdvanceTo(Simulation.Time + _stepTime, TestContext.Current.CancellationToken);
            distances.Add(SquaredDistance);
        }

        return [.. distances];
    }

    /// <summary>Returns the factor by which each step changes V, except for steps that start with equal models.</summary>
    public IEnumerable<double> Contractions(int steps)
    {
        double[] distances = Run(steps);
        return distances.Zip(distances.Skip(1)).Where(pair => pair.First > 1e-6).Select(pair => pair.Second / pair.First);
    }

    /// <summary>Returns the steady V per coordinate, for each of 20 seeds.</summary>
    public static double[] SteadyDistances(DpwaOptions options, int workers, double noise, bool stepsBeforeSend)
    {
        const int dimension = 8;
        return [.. Enumerable.Range(1, 20).Select(seed => Start(seed).Run(150).Skip(30).Average() / dimension)];

        RandomWalk Start(int seed) =>
            new(Simulations.Lockstep(options, seed), workers, dimension) { Noise = noise, StepsBeforeSend = stepsBeforeSend };
    }

    private double Step(VirtualModel model)
    {
        if (!StepsBeforeSend)
            AddNoise(model, Noise);
        return 1;
    }

    private void AddNoise(VirtualModel model, double deviation)
    {
        foreach (ref float value in model.Values())
            value += (float)(deviation * _random.NextNormal());
    }
}
