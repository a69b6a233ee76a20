using System.Collections.Immutable;
using Dpwa.Examples.Vision.Data;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace Dpwa.Examples.Vision.Models;

/// <summary>A model that the user can choose by name.</summary>
/// <param name="Name">The name on the command line.</param>
/// <param name="LearningRate">A suitable learning rate for momentum 0.9 and batches of 128 images.</param>
/// <param name="Build">Creates the model for a shape of images and a number of classes.</param>
public sealed record ModelInfo(string Name, double LearningRate, Func<ImageShape, int, Module<Tensor, Tensor>> Build);

/// <summary>The models of the examples.</summary>
public static class ModelCatalog
{
    /// <summary>All models, the smallest first.</summary>
    public static ImmutableArray<ModelInfo> All { get; } =
    [
        new("lenet", 0.02, (shape, classes) => new LeNet(shape.Channels, shape.Width, classes)),
        new("preactresnet18", 0.1, (shape, classes) => new PreActResNet18(shape.Channels, classes)),
    ];

    /// <summary>Returns the model with this name, in upper or lower case.</summary>
    /// <exception cref="VisionException">There is no such model.</exception>
    public static ModelInfo Find(string name) =>
        All.FirstOrDefault(m => m.Name.Equals(name, StringComparison.OrdinalIgnoreCase))
        ?? throw new VisionException($"Unknown model '{name}'. Available models: {string.Join(", ", All.Select(m => m.Name))}.");

    /// <summary>
    /// Creates a model whose initial parameters depend only on <paramref name="seed"/>. Workers should start from equal
    /// models, because the mean of two differently initialized networks is worse than either.
    /// </summary>
    /// <exception cref="VisionException">There is no such model, or it does not support images of this
    /// shape.</exception>
    public static Module<Tensor, Tensor> Create(string name, ImageShape shape, int classes, long seed)
    {
        ModelInfo model = Find(name);
        if (shape.Height != shape.Width || shape.Height is not (28 or 32))
            throw new VisionException($"The models take images of 28×28 or 32×32 pixels, not {shape.Height}×{shape.Width}.");
        manual_seed(seed);
        return model.Build(shape, classes);
    }
}
