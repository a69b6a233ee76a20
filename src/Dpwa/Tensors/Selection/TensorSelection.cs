namespace Dpwa.Tensors.Selection;

/// <summary>A tensor of the model that is exchanged, and its description for peers.</summary>
internal sealed record SelectedTensor(ModelTensor Tensor, TensorInfo Info);

/// <summary>The result of <see cref="TensorSelector"/>.</summary>
internal sealed class TensorSelection
{
    /// <summary>The exchanged parameters and statistics.</summary>
    public required IReadOnlyList<SelectedTensor> Model { get; init; }

    /// <summary>The parameters that are not exchanged only because they are frozen. The adapter warns if they change.</summary>
    public required IReadOnlyList<ModelTensor> Frozen { get; init; }

    /// <summary>The buffers that are not exchanged. Many are constants, so the adapter warns only if they change.</summary>
    public required IReadOnlyList<ModelTensor> OwnBuffers { get; init; }

    public required IReadOnlyList<string> TrainedAsCopies { get; init; }

    /// <summary>All exchanged tensors, in the order of the layout.</summary>
    public IReadOnlyList<TensorInfo> Tensors => [.. Model.Select(s => s.Info)];
}
