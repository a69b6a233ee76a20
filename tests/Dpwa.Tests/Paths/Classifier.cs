using System.Numerics.Tensors;
using System.Runtime.InteropServices;

namespace Dpwa.Tests.Paths;

/// <summary>The mean embedding of a question's words and a linear layer, with Adam.</summary>
internal sealed class Classifier : IParameterSet
{
    private const int Width = 32;

    private readonly Questions _data;
    private readonly float[] _weights;
    private readonly float[] _gradient;
    private readonly float[] _mean;
    private readonly float[] _square;
    private int _steps;

    public Classifier(Questions data, int seed)
    {
        var random = new Random(seed);
        _data = data;
        _weights = [.. Enumerable.Range(0, (data.Words + data.Intents) * Width).Select(_ => 0.2f * (random.NextSingle() - 0.5f))];
        _gradient = new float[_weights.Length];
        _mean = new float[_weights.Length];
        _square = new float[_weights.Length];
        Layout = ParameterLayout.Flat(_weights.Length);
    }

    public ParameterLayout Layout { get; }

    public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(_weights.AsSpan());

    public double AccuracyOn(Question[] questions) =>
        questions.Average(question => TensorPrimitives.IndexOfMax(Predict(Embed(question))) == question.Intent ? 1 : 0);

    public void Step(IEnumerable<Question> batch, double rate)
    {
        Array.Clear(_gradient);
        foreach (Question question in batch)
            AddGradient(question);

        _steps++;
        float stepSize = (float)(rate * Math.Sqrt(1 - Math.Pow(0.999, _steps)) / (1 - Math.Pow(0.9, _steps)));
        for (int i = 0; i < _weights.Length; i++)
        {
            _mean[i] = Math.Abs(_mean[i]) < 1e-20f ? 0.1f * _gradient[i] : 0.9f * _mean[i] + 0.1f * _gradient[i];
            _square[i] = 0.999f * _square[i] + 0.001f * _gradient[i] * _gradient[i];
            _weights[i] -= stepSize * _mean[i] / (MathF.Sqrt(_square[i]) + 1e-8f);
        }
    }

    private static Span<float> Row(float[] values, int row) => values.AsSpan(row * Width, Width);

    private float[] Embed(Question question)
    {
        float[] hidden = new float[Width];
        foreach (int word in question.Words)
            TensorPrimitives.MultiplyAdd(Row(_weights, word), 1f / question.Words.Length, hidden, hidden);
        return hidden;
    }

    private float[] Predict(float[] hidden)
    {
        float[] shares = [.. Enumerable.Range(_data.Words, _data.Intents).Select(row => TensorPrimitives.Dot(Row(_weights, row), hidden))];
        TensorPrimitives.Subtract(shares, shares.Max(), shares);
        TensorPrimitives.SoftMax(shares, shares);
        return shares;
    }

    private void AddGradient(Question question)
    {
        float[] hidden = Embed(question);
        float[] errors = Predict(hidden);
        errors[question.Intent]--;

        float[] ofHidden = new float[Width];
        foreach ((int intent, float error) in errors.Index())
        {
            int row = _data.Words + intent;
            TensorPrimitives.MultiplyAdd(hidden, error, Row(_gradient, row), Row(_gradient, row));
            TensorPrimitives.MultiplyAdd(Row(_weights, row), error, ofHidden, ofHidden);
        }

        foreach (int word in question.Words)
            TensorPrimitives.MultiplyAdd(ofHidden, 1f / question.Words.Length, Row(_gradient, word), Row(_gradient, word));
    }
}
