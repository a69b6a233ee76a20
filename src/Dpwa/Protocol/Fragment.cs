using Dpwa.Model;

namespace Dpwa.Protocol;

/// <summary>A range of a model in a message, in units of <see cref="ParameterLayout.Alignment"/>. <c>default</c> means all of it.</summary>
internal readonly record struct Fragment(uint First, uint Count)
{
    private const long Unit = ParameterLayout.Alignment;

    public static Fragment Of(ModelRange range) => new((uint)(range.Start / Unit), (uint)(range.Length / Unit));

    /// <summary>Returns the range of the fragment; null unless it lies within the layout.</summary>
    public ModelRange? In(ParameterLayout layout) =>
        this == default ? layout.Whole
        : Count > 0 && Unit * First + Unit * Count <= layout.PayloadLength ? new(Unit * First, Unit * First + Unit * Count)
        : null;
}
