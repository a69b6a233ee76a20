using Dpwa.Configuration;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Tensors.Selection;

/// <summary>The tensors of an adapter's model that are exchanged, their layout, and those that are left out.</summary>
internal sealed class TensorSelection
{
    private readonly TensorSelector _selector;
    private readonly List<(int Tensor, long Offset, int Length)> _segments = [];

    /// <summary>Lays out the chosen tensors. A large one gets several segments (<see cref="ParameterLayout.Split"/>).</summary>
    public TensorSelection(TensorSelector selector, IReadOnlyList<TensorInfo> tensors)
    {
        _selector = selector;
        Tensors = tensors;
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

        Layout = new ParameterLayout(pieces);
    }

    public ParameterLayout Layout { get; }

    /// <summary>The exchanged tensors as peers see them, in the order of the layout.</summary>
    public IReadOnlyList<TensorInfo> Tensors { get; }

    /// <summary>The same tensors as the adapter has listed them.</summary>
    public required IReadOnlyList<ListedTensor> Exchanged { get; init; }

    /// <summary>The parameters that are not exchanged only because they are frozen. The adapter warns if they change.</summary>
    public required IReadOnlyList<ListedTensor> Frozen { get; init; }

    /// <summary>The buffers that are not exchanged. Many are constants, so the adapter warns only if they change.</summary>
    public required IReadOnlyList<ListedTensor> OwnBuffers { get; init; }

    public required IReadOnlyList<string> TrainedAsCopies { get; init; }

    /// <inheritdoc cref="TensorSelector.Select"/>
    public static TensorSelection Of(
        IReadOnlyList<ListedTensor> tensors, IReadOnlyList<string> include, IReadOnlyList<string> exclude, bool includesFrozen) =>
        new TensorSelector(new NameFilter(include, exclude), includesFrozen).Select(tensors);

    /// <summary>Returns the index of a segment's tensor, and the segment's bytes in it.</summary>
    public (int Tensor, long Offset, int Length) Segment(int index) => _segments[index];

    /// <summary>Returns true if the user's patterns select a name; otherwise, false.</summary>
    public bool Accepts(string name) => _selector.Filter.Accepts(name);

    /// <inheritdoc cref="TensorSelector.Usable"/>
    public IReadOnlyList<ListedTensor> Usable(IEnumerable<ListedTensor> tensors) => _selector.Usable(tensors);

    /// <summary>Warns about tensors that the user may expect to be averaged but that are not.</summary>
    public void Warn(ILogger log)
    {
        if (TrainedAsCopies.Count > 0)
            log.OptimizerTrainsCopies(Words.List(TrainedAsCopies, most: 5));
    }
}
