using Dpwa.Simulation.Machines;

namespace Dpwa.Simulation.Problems;

/// <summary>
/// Multinomial logistic regression, with a weight for each label and feature and a bias for each label. All start at 0, and the loss is the
/// mean cross entropy. Each worker draws its batches at random from all samples, or from its share of them.
/// </summary>
internal sealed class LogisticProblem : IProblem
{
    private const int SyntheticSamples = 2000;
    private const int SyntheticFeatures = 16;

    private readonly LabelledData _data;
    private readonly double _rate;
    private readonly int _batchSize;
    private readonly int[][] _shares;
    private readonly NormalStream[] _random;
    private readonly double[] _scores;
    private readonly float[] _gradient;

    public LogisticProblem(ProblemSettings settings, int workers, int seed)
    {
        _data = settings.Data ?? LabelledData.Synthetic(settings.Dimension ?? SyntheticFeatures, SyntheticSamplesFor(workers), seed);
        int[] labels = [.. _data.Labels];
        if (labels.Length < workers)
            throw new SimulationException($"There are only {labels.Length} samples for {workers} workers. Each worker needs at least one.");
        (_rate, _batchSize) = (settings.LearningRate ?? 0.5, settings.BatchSize);
        int[] all = [.. Enumerable.Range(0, labels.Length)];
        int[] ShareOf(int worker) => settings.NonIid ? ShardedSampler.ByLabel(new(worker, workers), labels, seed).Epoch(0) : all;
        _shares = [.. Enumerable.Range(0, workers).Select(ShareOf)];
        _random = [.. Enumerable.Range(0, workers).Select(worker => new NormalStream(seed, worker))];
        _scores = new double[_data.Classes];
        _gradient = new float[Dimension];
    }

    public int Dimension => _data.Classes * (_data.FeatureCount + 1);

    /// <inheritdoc cref="ProblemSettings.Sizes"/>
    public static (long Parameters, long Data) Sizes(ProblemSettings settings, int workers)
    {
        if (settings.Data is { } data)
            return (data.Classes * (data.FeatureCount + 1L), 0);
        long features = settings.Dimension ?? SyntheticFeatures;
        return (LabelledData.SyntheticClasses * (features + 1), features * SyntheticSamplesFor(workers));
    }

    public void Start(int worker, Span<float> x) => x.Clear();

    public double Step(int worker, Span<float> x)
    {
        _gradient.AsSpan().Clear();
        int[] share = _shares[worker];
        double loss = 0;
        for (int i = 0; i < _batchSize; i++)
        {
            int sample = share[(int)(_random[worker].NextUniform() * share.Length)];
            ReadOnlySpan<float> features = _data.Features(sample);
            loss += Scores<float>(x, features, _data.Labels[sample]);
            for (int label = 0; label < _scores.Length; label++)
            {
                float error = (float)(_scores[label] - (label == _data.Labels[sample] ? 1 : 0));
                Span<float> row = _gradient.AsSpan(label * (features.Length + 1), features.Length + 1);
                for (int f = 0; f < features.Length; f++)
                    row[f] += error * features[f];
                row[^1] += error;
            }
        }

        float step = (float)(_rate / _batchSize);
        for (int i = 0; i < x.Length; i++)
            x[i] -= step * _gradient[i];
        return loss / _batchSize;
    }

    public double Loss(ReadOnlySpan<double> x)
    {
        double loss = 0;
        for (int sample = 0; sample < _data.Labels.Count; sample++)
            loss += Scores(x, _data.Features(sample), _data.Labels[sample]);
        return loss / _data.Labels.Count;
    }

    private static int SyntheticSamplesFor(int workers) => Math.Max(SyntheticSamples, 4 * workers);

    /// <summary>
    /// Calculates the probability of each label in <see cref="_scores"/>. Returns the cross entropy for the correct label.
    /// </summary>
    private double Scores<T>(ReadOnlySpan<T> x, ReadOnlySpan<float> features, int right)
        where T : System.Numerics.INumber<T>
    {
        double highest = double.NegativeInfinity;
        for (int label = 0; label < _scores.Length; label++)
        {
            ReadOnlySpan<T> row = x.Slice(label * (features.Length + 1), features.Length + 1);
            double score = double.CreateTruncating(row[^1]);
            for (int f = 0; f < features.Length; f++)
                score += double.CreateTruncating(row[f]) * features[f];
            _scores[label] = score;
            highest = Math.Max(highest, score);
        }

        double sum = 0;
        double ofRight = _scores[right] - highest;
        foreach (ref double score in _scores.AsSpan())
            sum += score = Math.Exp(score - highest);
        foreach (ref double score in _scores.AsSpan())
            score /= sum;
        return Math.Log(sum) - ofRight;
    }
}
