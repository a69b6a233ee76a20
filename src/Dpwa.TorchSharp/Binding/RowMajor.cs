using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Finds a range of a tensor's elements, which the engine counts in row-major order whatever the strides are.</summary>
internal static class RowMajor
{
    /// <summary>Returns views that cover the range in order. They belong to the caller's dispose scope.</summary>
    public static IEnumerable<Tensor> Views(Tensor tensor, long start, long count)
    {
        if (tensor.is_contiguous())
            return [tensor.as_strided([count], [1], tensor.storage_offset() + start)];

        // There is no flat view, so the range is the end of a row, whole rows, and the beginning of a row.
        List<Tensor> views = [];
        long width = tensor.NumberOfElements / tensor.size(0);
        for (long end = start + count; start < end;)
        {
            (long row, long offset) = Math.DivRem(start, width);
            long rows = (end - start) / width;
            if (offset == 0 && rows > 0)
            {
                views.Add(tensor.narrow(0, row, rows));
                start += rows * width;
            }
            else
            {
                long inRow = Math.Min(width - offset, end - start);
                views.AddRange(Views(tensor.select(0, row), offset, inRow));
                start += inRow;
            }
        }

        return views;
    }

    /// <summary>Returns those views, each with the matching view of a vector that has the range's elements.</summary>
    public static IEnumerable<(Tensor Live, Tensor Packed)> Pairs(Tensor tensor, long start, Tensor packed)
    {
        long position = 0;
        foreach (Tensor live in Views(tensor, start, packed.NumberOfElements))
        {
            yield return (live, packed.narrow(0, position, live.NumberOfElements).view(live.shape));
            position += live.NumberOfElements;
        }
    }
}
