using System.Globalization;
using System.Numerics.Tensors;

namespace Dpwa.Tests.Digits;

/// <summary>
/// A network with 64 inputs, 32 hidden units (ReLU) and 10 classes (softmax), trained by plain SGD. Its 2,410
/// parameters are stored in one vector.
/// </summary>
internal sealed class Perceptron
{
    public const int Inputs = DigitSet.Pixels;
    public const int Hidden = 32;
    public const int Classes = 10;

    // The order in the vector: weights and biases of the hidden units, then weights and biases of the classes.
    private const int HiddenBiases = Hidden * Inputs;
    private const int ClassWeights = HiddenBiases + Hidden;
    private const int ClassBiases = ClassWeights + Classes * Hidden;
    private const int Length = ClassBiases + Classes;

    private readonly float[] _parameters = new float[Length];
    private readonly float[] _gradient = new float[Length];
    private readonly float[] _hidden = new float[Hidden];
    private readonly float[] _hiddenErrors = new float[Hidden];
    private readonly float[] _classes = new float[Classes];

    /// <summary>
    /// Initializes the weights uniformly within ±√(6 / inputs) (He et al., arXiv 1502.01852), and the biases with 0.
    /// </summary>
    public Perceptron(int seed)
    {
        var random = new Random(seed);
        Fill(_parameters.AsSpan(0, HiddenBiases), Inputs);
        Fill(_parameters.AsSpan(ClassWeights, Classes * Hidden), Hidden);

        void Fill(Span<float> weights, int inputs)
        {
            float limit = MathF.Sqrt(6f / inputs);
            foreach (ref float weight in weights)
                weight = limit * (2 * random.NextSingle() - 1);
        }
    }

    /// <summary>The live parameters.</summary>
    public Span<float> Parameters => _parameters;

    /// <summary>Returns the exact parameters as text, one number per line.</summary>
    public IEnumerable<string> ParametersAsText() => _parameters.Select(p => p.ToString(CultureInfo.InvariantCulture));

    /// <summary>
    /// Runs one step of SGD on a batch, given by the indices of its images. Returns the mean cross-entropy before the
    /// step, in nats.
    /// </summary>
    public double Step(DigitSet set, ReadOnlySpan<int> batch, float rate)
    {
        _gradient.AsSpan().Clear();
        double loss = 0;
        foreach (int i in batch)
        {
            Forward(set.Image(i));
            loss += Loss(set.Labels[i]);
            Backward(set.Image(i), set.Labels[i]);
        }

        TensorPrimitives.MultiplyAdd(_gradient, -rate / batch.Length, _parameters, _parameters);
        return loss / batch.Length;
    }

    /// <summary>Returns the mean cross-entropy of the images, in nats, and the fraction classified correctly.</summary>
    public (double Loss, double Accuracy) Test(DigitSet set)
    {
        int right = 0;
        double loss = 0;
        for (int i = 0; i < set.Count; i++)
        {
            Forward(set.Image(i));
            loss += Loss(set.Labels[i]);
            if (TensorPrimitives.IndexOfMax<float>(_classes) == set.Labels[i])
                right++;
        }

        return (loss / set.Count, (double)right / set.Count);
    }

    /// <summary>Returns the cross-entropy of the image in the last call of <see cref="Forward"/>, in nats.</summary>
    private double Loss(int label) => -Math.Log(Math.Max(_classes[label], float.Epsilon));

    /// <summary>Computes the hidden units and the probabilities of the classes.</summary>
    private void Forward(ReadOnlySpan<float> image)
    {
        for (int h = 0; h < Hidden; h++)
            _hidden[h] = Math.Max(0, TensorPrimitives.Dot(image, _parameters.AsSpan(h * Inputs, Inputs)) + _parameters[HiddenBiases + h]);
        for (int c = 0; c < Classes; c++)
            _classes[c] =
                TensorPrimitives.Dot<float>(_hidden, _parameters.AsSpan(ClassWeights + c * Hidden, Hidden)) + _parameters[ClassBiases + c];

        // SoftMax does not subtract the maximum itself, and overflows from a logit of 89.
        TensorPrimitives.Subtract(_classes, TensorPrimitives.Max<float>(_classes), _classes);
        TensorPrimitives.SoftMax<float>(_classes, _classes);
    }

    /// <summary>
    /// Adds the gradient for an image. Call <see cref="Forward"/> first. The error of a class is its probability, minus
    /// 1 for the correct class.
    /// </summary>
    private void Backward(ReadOnlySpan<float> image, int label)
    {
        _classes[label] -= 1;
        _hiddenErrors.AsSpan().Clear();
        for (int c = 0; c < Classes; c++)
        {
            Span<float> gradient = _gradient.AsSpan(ClassWeights + c * Hidden, Hidden);
            TensorPrimitives.MultiplyAdd(_hidden, _classes[c], gradient, gradient);
            _gradient[ClassBiases + c] += _classes[c];
            TensorPrimitives.MultiplyAdd(_parameters.AsSpan(ClassWeights + c * Hidden, Hidden), _classes[c], _hiddenErrors, _hiddenErrors);
        }

        for (int h = 0; h < Hidden; h++)
        {
            if (_hidden[h] <= 0)
                continue;
            Span<float> gradient = _gradient.AsSpan(h * Inputs, Inputs);
            TensorPrimitives.MultiplyAdd(image, _hiddenErrors[h], gradient, gradient);
            _gradient[HiddenBiases + h] += _hiddenErrors[h];
        }
    }
}
