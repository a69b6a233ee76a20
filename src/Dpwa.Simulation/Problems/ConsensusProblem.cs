using System.Numerics;
using Dpwa.Simulation.Machines;

namespace Dpwa.Simulation.Problems;

/// <summary>
/// A problem without training. The loss of a model is half of its mean squared distance from the average of all initial models. The loss of
/// the average model stays 0 if exchanges conserve the average.
/// </summary>
internal sealed class ConsensusProblem : IProblem
{
    private readonly int _seed;
    private readonly double[] _target;

    public ConsensusProblem(int workers, int dimension, int seed)
    {
        _seed = seed;
        _target = new double[dimension];
        float[] x = new float[dimension];
        for (int worker = 0; worker < workers; worker++)
        {
            Start(worker, x);
            for (int i = 0; i < x.Length; i++)
                _target[i] += (double)x[i] / workers;
        }
    }

    public int Dimension => _target.Length;

    public void Start(int worker, Span<float> x)
    {
        var random = new NormalStream(_seed, worker);
        foreach (ref float value in x)
            value = (float)random.NextNormal();
    }

    public double Step(int worker, Span<float> x) => Loss<float>(x);

    public double Loss(ReadOnlySpan<double> x) => Loss<double>(x);

    private double Loss<T>(ReadOnlySpan<T> x)
        where T : INumber<T>
    {
        double sum = 0;
        for (int i = 0; i < x.Length; i++)
            sum += Math.Pow(double.CreateTruncating(x[i]) - _target[i], 2);
        return sum / 2 / x.Length;
    }
}
