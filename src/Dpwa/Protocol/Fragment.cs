using Dpwa.Model;

namespace Dpwa.Protocol;

/// <summary>A range of blocks, as encoded in a message. <c>default</c> means all blocks.</summary>
/// <param name="First">The index of the first block.</param>
/// <param name="Count">The number of blocks.</param>
internal readonly record struct Fragment(uint First, uint Count)
{
    public Fragment(ModelRange range)
        : this((uint)range.FirstBlock, (uint)range.Blocks)
    {
    }

    /// <summary>Returns the range of the fragment; null unless it lies within the layout.</summary>
    public ModelRange? In(ParameterLayout layout) =>
        this == default ? layout.Whole
        : Count > 0 && (long)First + Count <= layout.Grid.Count ? layout.Range((int)First, (int)(First + Count))
        : null;
}
