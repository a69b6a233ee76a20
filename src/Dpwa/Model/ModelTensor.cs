namespace Dpwa.Model;

/// <summary>
/// A tensor of a model as its framework describes it. The rules for which tensors are exchanged are here, so that
/// workers of different frameworks select the same ones.
/// </summary>
/// <param name="Name">The name, as in PyTorch's <c>named_parameters()</c> and <c>named_buffers()</c>.</param>
/// <param name="Role">How it is averaged; null for a buffer that belongs to its worker.</param>
/// <param name="Type">PyTorch's name of the element type, such as <c>float32</c>.</param>
/// <param name="Shape">The dimensions.</param>
/// <param name="Strides">The distances between neighbors in each dimension, in elements.</param>
/// <param name="Address">The address of the first element; 0 if it is unknown.</param>
internal sealed record ModelTensor(string Name, TensorRole? Role, string Type, long[] Shape, long[] Strides, nint Address)
{
    private static readonly string[] Counting = ["bool", "uint8", "int8", "uint16", "int16", "uint32", "int32", "uint64", "int64"];

    private ElementType? Element => Type switch
    {
        "float32" => ElementType.Float32,
        "float64" => ElementType.Float64,
        "float16" => ElementType.Float16,
        "bfloat16" => ElementType.BFloat16,
        _ => null,
    };

    private long Elements => Shape.Aggregate(1L, (product, dimension) => checked(product * dimension));

    /// <summary>
    /// true if the tensor has something to average. Integers and Booleans (counters, masks) have no meaningful mean,
    /// and empty tensors none at all.
    /// </summary>
    public bool IsCandidate => Role is not null && !Counting.Contains(Type) && Elements != 0;

    /// <summary>
    /// true for a buffer that is not averaged and that the worker names at its start. Nobody expects a mean of BatchNorm's
    /// counters.
    /// </summary>
    public bool IsOwnBuffer => Role is null && Elements != 0 && !Name.EndsWith("num_batches_tracked", StringComparison.Ordinal);

    /// <summary>
    /// The reason why the tensor cannot be exchanged, as the end of a sentence; null if it can.
    /// </summary>
    public string? Problem =>
        Element is null ? $"has elements of type {Type}, which Dpwa cannot exchange"
        : Shape.Zip(Strides).Any(d => d.First > 1 && d.Second == 0) ? "is expanded: several of its elements share one place in memory"
        : null;

    /// <summary>The description for the layout, before large tensors are split.</summary>
    public TensorInfo Info => new(Name, [.. Shape], Element!.Value, Role!.Value);

    /// <summary>Throws if the tensor cannot be exchanged.</summary>
    /// <exception cref="ArgumentException">The message names the tensor and says why.</exception>
    public void ThrowIfUnusable()
    {
        if (Problem is { } problem)
            throw Unusable(problem);
    }

    /// <summary>
    /// Returns how a tensor is averaged; null for a buffer that belongs to its worker, such as a mask, a memory bank or a
    /// counter. Only running means and variances describe the data of all workers. Frameworks and models give them the
    /// same names, and some models register them as frozen parameters.
    /// </summary>
    /// <param name="name">The name of the tensor.</param>
    /// <param name="isTrained">true for a parameter that is trained; false for a frozen one and for a buffer.</param>
    /// <param name="isBuffer">true for a buffer.</param>
    public static TensorRole? RoleOf(string name, bool isTrained, bool isBuffer) =>
        !isTrained && name[(name.LastIndexOf('.') + 1)..] is "running_mean" or "running_var" ? TensorRole.Statistic
        : isBuffer ? null
        : TensorRole.Parameter;

    /// <summary>Returns the exception for a tensor that cannot be exchanged.</summary>
    /// <param name="problem">The reason, as the end of a sentence.</param>
    public ArgumentException Unusable(string problem) => new($"Tensor '{Name}' {problem}. Change it, or exclude it.");

    /// <summary>
    /// Returns the indices of the tensors whose memory is not that of an earlier tensor and does not lie within another
    /// one, so that tied weights and views are averaged once.
    /// </summary>
    /// <param name="tensors">The tensors.</param>
    /// <param name="skipsOverlapping">true to leave out one of two tensors that overlap in part, instead of
    /// throwing.</param>
    /// <exception cref="ArgumentException">Two tensors overlap in part.</exception>
    public static IReadOnlyList<int> WithoutRepeats(IReadOnlyList<ModelTensor> tensors, bool skipsOverlapping = false)
    {
        Region?[] regions = [.. tensors.Select(Region.Of)];
        bool[] repeated = new bool[tensors.Count];
        for (int i = 0; i < tensors.Count; i++)
        {
            // Of two tensors with the same memory, the earlier one stays.
            for (int j = 0; j < tensors.Count && !repeated[i]; j++)
                repeated[i] =
                    i != j && regions[i] is { } inner && regions[j] is { } outer && outer.Covers(inner) && (j < i || !inner.Covers(outer));
        }

        List<int> kept = [.. Enumerable.Range(0, tensors.Count).Where(i => !repeated[i])];
        List<int> byStart = [.. kept.Where(i => regions[i] is not null).OrderBy(i => regions[i]!.Start)];
        foreach ((int a, int b) in byStart.Zip(byStart.Skip(1)))
        {
            if (regions[b]!.Start >= regions[a]!.End)
                continue;
            if (!skipsOverlapping)
            {
                throw new ArgumentException(
                    $"Tensors '{tensors[a].Name}' and '{tensors[b].Name}' overlap in memory, so that part would be averaged twice. "
                        + "Make them separate tensors, or exclude one of them.");
            }

            kept.Remove(b);
        }

        return kept;
    }

    /// <summary>
    /// A range of memory, from the first byte to one past the last. It is dense if every byte in between belongs to the
    /// tensor. Torch has no negative strides.
    /// </summary>
    private sealed record Region(nint Start, nint End, bool IsDense, ModelTensor Tensor)
    {
        public static Region? Of(ModelTensor tensor)
        {
            if (tensor.Address == 0)
                return null;
            long elements = 1 + tensor.Shape.Zip(tensor.Strides).Sum(d => (d.First - 1) * d.Second);
            return new(
                tensor.Address, tensor.Address + checked((nint)(elements * tensor.Info.Type.Size())), elements == tensor.Elements, tensor);
        }

        public bool Covers(Region other) =>
            (IsDense && Start <= other.Start && other.End <= End)
            || (
                Start == other.Start
                && Tensor.Type == other.Tensor.Type
                && Tensor.Shape.AsSpan().SequenceEqual(other.Tensor.Shape)
                && Tensor.Strides.AsSpan().SequenceEqual(other.Tensor.Strides));
    }
}
