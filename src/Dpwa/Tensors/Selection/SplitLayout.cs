namespace Dpwa.Tensors.Selection;

/// <summary>The layout of an adapter's tensors, in which a large one has several segments (<see cref="ParameterLayout.Split"/>).</summary>
internal sealed class SplitLayout
{
    private readonly List<(int Tensor, long Offset, int Length)> _segments = [];

    public SplitLayout(IReadOnlyList<TensorInfo> tensors)
    {
        var pieces = new List<TensorInfo>();
        for (int i = 0; i < tensors.Count; i++)
        {
            long offset = 0;
            foreach (TensorInfo piece in ParameterLayout.Split(tensors[i]))
            {
                pieces.Add(piece);
                _segments.Add((i, offset, checked((int)piece.ByteLength)));
                offset += piece.ByteLength;
            }
        }

        Layout = new(pieces);
    }

    public ParameterLayout Layout { get; }

    /// <summary>Returns the index of a segment's tensor, and the segment's bytes in it.</summary>
    public (int Tensor, long Offset, int Length) this[int segment] => _segments[segment];
}
