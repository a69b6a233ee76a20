namespace Dpwa.Examples.Vision.Data;

/// <summary>
/// Labeled images in memory. They are stored as bytes, which takes a quarter of the memory of floats;
/// <see cref="ImageBatches"/> converts them batch by batch.
/// </summary>
public sealed class ImageSet
{
    /// <summary>Creates a set of images.</summary>
    /// <param name="shape">The shape of each image.</param>
    /// <param name="pixels">All images, one after another, each channel by channel and row by row (NCHW).</param>
    /// <param name="labels">The class of each image.</param>
    /// <param name="mean">The mean of each channel, for pixels in [0, 1]. Normalization subtracts it.</param>
    /// <param name="deviation">The standard deviation of each channel, for pixels in [0, 1]. Normalization divides by
    /// it.</param>
    public ImageSet(ImageShape shape, byte[] pixels, byte[] labels, float[] mean, float[] deviation)
    {
        ArgumentNullException.ThrowIfNull(pixels);
        ArgumentNullException.ThrowIfNull(labels);
        ArgumentNullException.ThrowIfNull(mean);
        ArgumentNullException.ThrowIfNull(deviation);
        if (pixels.LongLength != (long)labels.Length * shape.Size)
            throw new ArgumentException(
                $"{labels.Length} images of {shape} are {(long)labels.Length * shape.Size} bytes, not {pixels.LongLength}.",
                nameof(pixels));
        if (mean.Length != shape.Channels || deviation.Length != shape.Channels)
            throw new ArgumentException($"Expected {shape.Channels} values, one per channel.", nameof(mean));
        (Shape, Pixels, Labels, Mean, Deviation) = (shape, pixels, labels, mean, deviation);
    }

    /// <summary>The shape of each image.</summary>
    public ImageShape Shape { get; }

    /// <summary>The number of images.</summary>
    public int Count => Labels.Length;

    /// <summary>The pixels of all images, NCHW.</summary>
    public byte[] Pixels { get; }

    /// <summary>The class of each image.</summary>
    public byte[] Labels { get; }

    /// <summary>The mean of each channel, for pixels in [0, 1].</summary>
    public float[] Mean { get; }

    /// <summary>The standard deviation of each channel, for pixels in [0, 1].</summary>
    public float[] Deviation { get; }

    /// <summary>Returns the pixels of an image, channel by channel.</summary>
    public ReadOnlySpan<byte> Image(int index) => Pixels.AsSpan(index * Shape.Size, Shape.Size);

    /// <summary>Returns the first <paramref name="count"/> images, or all if there are fewer.</summary>
    public ImageSet Take(int count) =>
        count >= Count ? this : new(Shape, Pixels[..(count * Shape.Size)], Labels[..count], Mean, Deviation);
}
