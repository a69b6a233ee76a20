using Dpwa.Examples.Vision.Data;
using Dpwa.Examples.Vision.Models;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning;

/// <summary>Images for a LeNet to classify.</summary>
/// <param name="Training">The data that the workers share.</param>
/// <param name="Test">The data for testing models.</param>
/// <param name="Shape">The size of the images.</param>
internal sealed record Problem(Samples Training, Samples Test, ImageShape Shape)
{
    // Torch has one random state for the whole process.
    private static readonly Lock OneNet = new();

    /// <summary>Loads the data set in a directory, or synthetic images for null.</summary>
    public static Problem Load(string? directory)
    {
        var data = DataSet.Load(directory);
        return new(Samples.Of(data.Train), Samples.Of(data.Test), data.Shape);
    }

    /// <summary>Creates the net. Its parameters depend only on the seed.</summary>
    public nn.Module<Tensor, Tensor> Net(int seed)
    {
        lock (OneNet)
        {
            manual_seed(seed);
            return new LeNet(Shape.Channels, Shape.Width);
        }
    }
}
