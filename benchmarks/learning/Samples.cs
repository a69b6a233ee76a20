using Dpwa.Examples.Vision.Data;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning;

/// <summary>Images and their labels, or pieces of a text and the next character for each character.</summary>
/// <param name="Inputs">The inputs. The first dimension is the number of samples.</param>
/// <param name="Answers">The right answers: one for each sample, or samples × characters.</param>
internal sealed record Samples(Tensor Inputs, Tensor Answers)
{
    public static Samples Of(ImageSet images)
    {
        foreach (ImageBatch all in new ImageBatches(images, images.Count).InOrder())
            return new(all.Images.alias(), all.Labels.alias());
        throw new ArgumentException("There are no images.", nameof(images));
    }

    /// <summary>Cuts a text into pieces that start <paramref name="every"/> so many characters.</summary>
    public static Samples Of(ReadOnlyMemory<long> text, int length, int every)
    {
        Tensor characters = tensor(text.ToArray());
        return new(characters[..^1].unfold(0, length, every), characters[1..].unfold(0, length, every));
    }

    /// <summary>Returns the samples with these indices.</summary>
    public Samples this[Tensor indices] => new(Inputs.index_select(0, indices), Answers.index_select(0, indices));
}
