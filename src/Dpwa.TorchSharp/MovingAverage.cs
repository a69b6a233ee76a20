using Dpwa.Tensors.Selection;
using Dpwa.TorchSharp.Binding;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>An exponential moving average (EMA) of a model's weights, which a <see cref="DpwaTraining"/> updates in each step.</summary>
/// <remarks>
/// A step sets <c>average ← decayⁿ · average + (1 − decayⁿ) · weights</c>, where n is the number of the recipe's steps that the run has
/// advanced. So the average spans the same part of the run on any number of workers. Running statistics are averaged too, and other
/// buffers are copied. Checkpoints and the relay keep it. The final one is the workers' mean, or with sparse gossip the saver's own.
/// </remarks>
/// <example>
/// <code>
/// using Gpt net = new(), average = new();
/// var options = new DpwaTrainingOptions { MovingAverages = [new(net, average, decay: 0.999)] };
/// </code>
/// </example>
public sealed class MovingAverage
{
    private readonly nn.Module _net;
    private readonly nn.Module _average;
    private readonly double _decay;
    private Pair[]? _pairs;

    /// <summary>Freezes <paramref name="average"/>, and sets it to the model's weights.</summary>
    /// <remarks>A new run sets it again when it starts. To resume with <c>StepsDone</c>, load a saved average after this call.</remarks>
    /// <param name="net">The model that is trained, or one of its submodules.</param>
    /// <param name="average">Another instance of that model, on any device. Keep it in float32 even if the model has 16 bits.</param>
    /// <param name="decay">The share of the average that one step of a single process keeps, from 0 to 1.</param>
    /// <exception cref="ArgumentException">The two models differ, the average has 16-bit weights, or the decay is invalid.</exception>
    public MovingAverage(nn.Module net, nn.Module average, double decay)
    {
        ArgumentNullException.ThrowIfNull(net);
        ArgumentNullException.ThrowIfNull(average);
        if (decay is not (>= 0 and < 1))
            throw new ArgumentOutOfRangeException(nameof(decay), decay, "The decay must be at least 0 and less than 1.");
        _net = net;
        _average = average;
        _decay = decay;
        if (!FormsOf(net).SequenceEqual(FormsOf(average)) || Averaged.Any(pair => pair.Mean.Handle == pair.Weight.Handle))
            throw new ArgumentException("The average must be a separate model with the same tensor names and shapes.", nameof(average));
        if (Averaged.Any(pair => pair.Mean.ElementSize < sizeof(float)))
            throw new ArgumentException("The average has 16-bit weights, which round its updates away. Use float32.", nameof(average));
        foreach (Tensor parameter in average.parameters())
            parameter.requires_grad = false;
        Restart();

        static IEnumerable<string> FormsOf(nn.Module module) =>
            ModuleTensors.Of(module).Select(one => $"{one.Name} {string.Join(',', one.Tensor.shape)}");
    }

    /// <summary>Whether frozen parameters are exchanged, so that they may be trained later.</summary>
    internal bool IncludesFrozen { get; set; }

    /// <summary>The averages of the trained parameters and of the running statistics.</summary>
    internal IEnumerable<Pair> Averaged => Pairs.Where(pair => pair.IsAveraged);

    /// <summary>A module replaces its tensors when it moves or changes its type.</summary>
    private Pair[] Pairs => _pairs is null || Array.Exists(_pairs, pair => pair.Mean.IsInvalid || pair.Weight.IsInvalid) ? Bind() : _pairs;

    /// <summary>Finds the tensors that the models have and train now. Tied ones appear once.</summary>
    internal Pair[] Bind() => _pairs =
    [
        .. ModuleTensors.Of(_average)
            .Zip(ModuleTensors.Of(_net), (own, theirs) => new Pair(own.Tensor, theirs.Tensor, KindOf(theirs.Name, theirs.Kind)))
            .DistinctBy(pair => PlaceOf(pair.Mean)),
    ];

    /// <summary>Sets the average to the weights.</summary>
    internal void Restart() => Copy(Pairs);

    /// <summary>Copies the tensors that checkpoints and peers do not provide.</summary>
    internal void Complete() => Copy(Pairs.Where(pair => !pair.IsAveraged));

    /// <summary>Advances the average by a number of the recipe's steps, which may be fractional.</summary>
    internal void Update(double steps)
    {
        using IDisposable noGradients = no_grad();
        using Scalar share = 1 - Math.Pow(_decay, steps);
        foreach ((Tensor mean, Tensor weight, _) in Averaged)
        {
            using DisposeScope scope = NewDisposeScope();

            // A mask may keep a weight at −∞, whose difference from its average is NaN.
            mean.add_((weight.detach().to(mean.device) - mean).nan_to_num(0, posinf: 0, neginf: 0), share);
        }

        Copy(Pairs.Where(pair => pair.Kind == TensorKind.Buffer));
    }

    private TensorKind KindOf(string name, TensorKind kind)
    {
        if (ListedTensor.IsStatisticName(name))
            return TensorKind.Statistic;
        if (kind == TensorKind.FrozenParameter && IncludesFrozen)
            return TensorKind.Parameter;
        return kind;
    }

    /// <summary>Tied tensors have different handles, so only their memory identifies them.</summary>
    private static (nint, long) PlaceOf(Tensor tensor)
    {
        using DisposeScope scope = NewDisposeScope();
        return tensor.dtype switch
        {
            ScalarType.Float32 => (tensor.detach().storage<float>().data_ptr(), tensor.storage_offset()),
            ScalarType.Float64 => (tensor.detach().storage<double>().data_ptr(), tensor.storage_offset()),
            _ => (tensor.Handle, 0),
        };
    }

    private static void Copy(IEnumerable<Pair> pairs)
    {
        using IDisposable noGradients = no_grad();
        foreach (Pair pair in pairs)
            pair.Mean.copy_(pair.Weight);
    }

    internal sealed record Pair(Tensor Mean, Tensor Weight, TensorKind Kind)
    {
        public bool IsAveraged => Kind is TensorKind.Parameter or TensorKind.Statistic || Weight.requires_grad;
    }
}
