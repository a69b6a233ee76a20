namespace Dpwa.Tensors.Selection;

/// <summary>The kind of a tensor in its framework.</summary>
internal enum TensorKind
{
    Parameter,
    FrozenParameter,
    Buffer,

    /// <summary>A buffer that the caller knows to be a running statistic, whatever its name.</summary>
    Statistic,

    /// <summary>A moving average of a parameter or of a running statistic.</summary>
    MovingAverage,

    /// <summary>A tensor that an optimizer trains, but that is no part of the model.</summary>
    Foreign,
}

/// <summary>A tensor as an adapter lists it for the <see cref="TensorSelector"/>.</summary>
/// <param name="Name">The name, as in PyTorch's <c>named_parameters()</c> and <c>named_buffers()</c>.</param>
/// <param name="Kind">The kind of the tensor in its framework.</param>
/// <param name="Type">PyTorch's name of the element type, such as <c>float32</c>.</param>
/// <param name="Shape">The dimensions.</param>
/// <param name="Strides">The distances between neighbors in each dimension, in elements.</param>
/// <param name="Address">The address of the first element; 0 if it is unknown.</param>
internal sealed record ListedTensor(string Name, TensorKind Kind, string Type, long[] Shape, long[] Strides, nint Address)
{
    private static readonly string[] DiscreteTypes = ["bool", "uint8", "int8", "uint16", "int16", "uint32", "int32", "uint64", "int64"];

    /// <summary>Whether one of the adapter's optimizers trains the tensor.</summary>
    public bool HasOptimizer { get; init; }

    /// <summary>A <see cref="Problem"/> that only the framework can see, such as "is sparse".</summary>
    public string? FrameworkProblem { get; init; }

    /// <summary>The element type; null if Dpwa cannot exchange it.</summary>
    public ElementType? Element => Type switch
    {
        "float32" => ElementType.Float32,
        "float64" => ElementType.Float64,
        "float16" => ElementType.Float16,
        "bfloat16" => ElementType.BFloat16,
        _ => null,
    };

    public long Elements => Shape.Aggregate(1L, (product, dimension) => checked(product * dimension));

    /// <summary>Whether the tensor can be averaged. Integer and Boolean tensors (counters, masks) and empty tensors cannot.</summary>
    public bool HasMean => !DiscreteTypes.Contains(Type) && Elements != 0;

    /// <summary>
    /// true for running means and variances, which describe the data of all workers. Frameworks and models give them the same names,
    /// and some models register them as frozen parameters.
    /// </summary>
    public bool IsStatistic => Kind switch
    {
        TensorKind.Statistic => true,
        TensorKind.Buffer or TensorKind.FrozenParameter => IsStatisticName(Name),
        _ => false,
    };

    public bool IsFrozen => Kind == TensorKind.FrozenParameter && !IsStatistic;

    /// <summary>Whether to warn if this buffer is not averaged. BatchNorm's <c>num_batches_tracked</c> needs no warning.</summary>
    public bool IsNotableBuffer =>
        Kind == TensorKind.Buffer && Elements != 0 && !Name.EndsWith("num_batches_tracked", StringComparison.Ordinal);

    /// <summary>
    /// The reason why the tensor cannot be exchanged, as the end of a sentence; null if it can.
    /// </summary>
    public string? Problem
    {
        get
        {
            if (FrameworkProblem is not null)
                return FrameworkProblem;
            if (Element is null)
                return $"has elements of type {Type}, which Dpwa cannot exchange";
            if (Dimensions.Any(dimension => dimension.Length > 1 && dimension.Stride == 0))
                return "is expanded: several of its elements share the same memory location";
            return null;
        }
    }

    public IEnumerable<(long Length, long Stride)> Dimensions => Shape.Zip(Strides);

    /// <summary>Recognizes the names of PyTorch, and those of Keras, whose paths have slashes.</summary>
    public static bool IsStatisticName(string name) =>
        name[(name.LastIndexOfAny(['.', '/']) + 1)..] is "running_mean" or "running_var" or "moving_mean" or "moving_variance";

    /// <summary>Returns the description for the layout, before large tensors are split.</summary>
    public TensorInfo Describe(TensorRole role) => new(Name, [.. Shape], Element!.Value, role);

    /// <summary>Throws if the tensor cannot be exchanged.</summary>
    /// <exception cref="ArgumentException">The message names the tensor and says why.</exception>
    public void ThrowIfUnusable()
    {
        if (Problem is { } problem)
            throw new ArgumentException($"Tensor '{Name}' {problem}. Change it, or exclude it.");
    }
}
