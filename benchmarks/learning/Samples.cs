using Dpwa.Examples.Vision.Data;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning;

/// <summary>Images and their labels.</summary>
/// <param name="Inputs">The inputs. The first dimension is the number of samples.</param>
/// <param name="Answers">The label of each sample.</param>
internal sealed record Samples(Tensor Inputs, Tensor Answers)
{
    public static Samples Of(ImageSet images)
    {
        foreach (ImageBatch all in new ImageBatches(images, images.Count).InOrder())
            return new(all.Images.alias(), all.Labels.alias());
        throw new ArgumentException("There are no images.", nameof(images));
    }

    /// <summary>Returns the samples with these indices.</summary>
    public Samples this[Tensor indices] => new(Inputs.index_select(0, indices), Answers.index_select(0, indices));
}
