namespace Dpwa.Tensors.Selection;

/// <summary>Finds tensors that share memory, such as an embedding and the output layer that is tied to it.</summary>
internal static class TiedTensors
{
    /// <summary>
    /// Returns the tensors whose memory is not that of an earlier tensor and does not lie within another one, so that
    /// tied weights and views are averaged once.
    /// </summary>
    /// <param name="tensors">The tensors.</param>
    /// <param name="skipsOverlapping">true to leave out one of two tensors that overlap in part, instead of
    /// throwing.</param>
    /// <exception cref="ArgumentException">Two tensors overlap in part.</exception>
    public static IReadOnlyList<ListedTensor> WithoutRepeats(IReadOnlyList<ListedTensor> tensors, bool skipsOverlapping = false)
    {
        // A tensor whose address is unknown has no region, and is always kept.
        Region[] regions = [.. tensors.Select(Region.Of).OfType<Region>()];
        HashSet<int> dropped = [.. regions.Where(region => regions.Any(region.Repeats)).Select(region => region.Index)];

        Region[] byStart = [.. regions.Where(region => !dropped.Contains(region.Index)).OrderBy(region => region.Start)];
        foreach ((Region first, Region second) in byStart.Zip(byStart.Skip(1)))
        {
            if (second.Start >= first.End)
                continue;
            if (!skipsOverlapping)
            {
                throw new ArgumentException(
                    $"Tensors '{first.Tensor.Name}' and '{second.Tensor.Name}' overlap in memory, so that part would be averaged twice. "
                        + "Make them separate tensors, or exclude one of them.");
            }

            dropped.Add(second.Index);
        }

        return [.. tensors.Where((_, index) => !dropped.Contains(index))];
    }

    /// <summary>The memory of a tensor.</summary>
    /// <param name="Tensor">The tensor.</param>
    /// <param name="Index">Its position in the list.</param>
    /// <param name="End">The address after its last byte.</param>
    /// <param name="IsDense">Whether every byte from the start to the end belongs to the tensor.</param>
    private sealed record Region(ListedTensor Tensor, int Index, nint End, bool IsDense)
    {
        /// <summary>The lowest address. Torch has no negative strides, so it is that of the first element.</summary>
        public nint Start => Tensor.Address;

        public static Region? Of(ListedTensor tensor, int index)
        {
            if (tensor.Address == 0)
                return null;
            long elements = 1 + tensor.Dimensions.Sum(dimension => (dimension.Length - 1) * dimension.Stride);
            nint end = tensor.Address + checked((nint)(elements * tensor.Element!.Value.Size()));
            return new(tensor, index, end, IsDense: elements == tensor.Elements);
        }

        /// <summary>Returns true if this tensor is a part of another one, or has the same memory as an earlier one.</summary>
        public bool Repeats(Region other)
        {
            if (!other.Covers(this))
                return false;
            return other.Index < Index || !Covers(other);
        }

        private bool Covers(Region other)
        {
            if (IsDense && Start <= other.Start && other.End <= End)
                return true;
            return IsSameView(other);
        }

        private bool IsSameView(Region other) =>
            Start == other.Start
            && Tensor.Type == other.Tensor.Type
            && Tensor.Shape.AsSpan().SequenceEqual(other.Tensor.Shape)
            && Tensor.Strides.AsSpan().SequenceEqual(other.Tensor.Strides);
    }
}
