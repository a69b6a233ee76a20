using System.Collections.Immutable;
using Dpwa.Tensors.Staging;

namespace Dpwa;

/// <summary>The role of a tensor in averaging.</summary>
public enum TensorRole : byte
{
    /// <summary>A trained parameter.</summary>
    Parameter = 1,

    /// <summary>
    /// A running statistic, such as BatchNorm's running mean or variance. It is averaged so that a variance never becomes
    /// negative.
    /// </summary>
    Statistic = 2,

    /// <summary>
    /// A moving average of a parameter (EMA). AD-PSGD averages it like a <see cref="Statistic"/>. With one-way methods, it stays local,
    /// except that a worker that joins late copies it and the final merge averages it.
    /// </summary>
    MovingAverage = 3,
}

/// <summary>The name, shape, element type and role of a tensor.</summary>
/// <param name="Name">The unique name, for example <c>conv1.weight</c>.</param>
/// <param name="Shape">The dimensions; empty for a scalar.</param>
/// <param name="Type">The element type.</param>
/// <param name="Role">The role, which determines how the tensor is averaged.</param>
public sealed record TensorInfo(string Name, ImmutableArray<long> Shape, ElementType Type, TensorRole Role)
{
    /// <summary>The number of elements.</summary>
    public long Elements => Shape.Aggregate(1L, static (product, dimension) => checked(product * dimension));

    /// <summary>The size in bytes, without padding.</summary>
    public long ByteLength => checked(Elements * Type.Size());

    /// <summary>The tensor that <see cref="ParameterLayout.Split"/> has cut this one from, or else this one.</summary>
    internal TensorInfo Whole { get => field ?? this; init; }

    /// <summary>Whether the values are variances.</summary>
    internal bool IsNeverNegative => Role != TensorRole.Parameter && Name.EndsWith("running_var", StringComparison.Ordinal);

    /// <summary>The way in which a device adds a change to the tensor.</summary>
    internal TransferAction Addition => IsNeverNegative ? TransferAction.AddToVariance : TransferAction.Add;

    /// <inheritdoc/>
    public bool Equals(TensorInfo? other) =>
        other is not null
        && Name == other.Name
        && Type == other.Type
        && Role == other.Role
        && Shape.AsSpan().SequenceEqual(other.Shape.AsSpan());

    /// <inheritdoc/>
    public override int GetHashCode() => HashCode.Combine(Name, Type, Role, Shape.Length);

    /// <summary>
    /// Returns a description, for example <c>conv1.weight float32[64,3,3,3]</c> or
    /// <c>bn1.running_var float32[64] (statistic)</c>.
    /// </summary>
    public override string ToString() =>
        $"{Name} {Type.ToString().ToLowerInvariant()}[{string.Join(',', Shape)}]{RoleText}";

    private string RoleText => Role switch
    {
        TensorRole.Statistic => " (statistic)",
        TensorRole.MovingAverage => " (moving average)",
        _ => "",
    };
}
