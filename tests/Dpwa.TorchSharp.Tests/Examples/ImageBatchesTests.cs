using Dpwa.Examples.Vision.Data;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Examples;

/// <summary>Does not run in parallel, because the tests count the tensors of the whole process.</summary>
[Collection(nameof(VisionCollection))]
public sealed class ImageBatchesTests
{
    private static readonly ImageSet Images = SyntheticImages.Images(50, seed: 1);

    [Fact]
    public void Shuffling_permutes_the_selected_images_by_seed_and_epoch()
    {
        int[] chosen = [.. Enumerable.Range(10, 30)];
        var batches = new ImageBatches(Marked(50), 8) { Indices = chosen, Seed = 3 };
        long[] first = Labels(batches.Shuffled(0));
        Assert.Equal(first, Labels(batches.Shuffled(0)));
        Assert.NotEqual(first, Labels(batches.Shuffled(1)));
        Assert.NotEqual(first, Labels(new ImageBatches(Marked(50), 8) { Indices = chosen, Seed = 4 }.Shuffled(0)));
        Assert.Equal(chosen.Select(i => (long)i), first.Order());
        Assert.Equal(chosen.Select(i => (long)i), Labels(batches.InOrder()));
    }

    [Fact]
    public void Crops_and_flips_come_from_the_original_image()
    {
        // One row of distinct pixels: every variation is a part of it, forward or backward, with black beyond its ends.
        byte[] row = [10, 20, 30, 40, 50, 60];
        var set = new ImageSet(new(1, 1, 6), row, [0], [0], [1 / 255f]);
        var seen = new HashSet<string>();
        for (int epoch = 0; epoch < 2_000; epoch++)
        {
            float[] pixels = Pixels(new ImageBatches(set.Take(1), 1) { Augmentation = Augmentation.CropAndFlip, Seed = 1 }.Shuffled(epoch));
            seen.Add(string.Join(' ', pixels.Select(p => (int)Math.Round(p))));
        }

        string[] expected =
        [
            "0 0 0 0 0 0",
            .. from left in Enumerable.Range(-4, 9)
               from mirror in new[] { false, true }
               let crop = Enumerable.Range(left, 6).Select(x => x is >= 0 and < 6 ? row[x] : 0)
               select string.Join(' ', mirror ? crop.Reverse() : crop),
        ];
        Assert.Equal(expected.Order(StringComparer.Ordinal), seen.Order(StringComparer.Ordinal));
    }

    [Fact]
    public void An_epoch_leaks_no_tensors()
    {
        var batches = new ImageBatches(Images, 8);
        long before = Tensor.TotalCount;
        foreach (ImageBatch batch in batches.Shuffled(0))
            Assert.InRange(Tensor.TotalCount - before, 0, 2);
        Assert.InRange(Tensor.TotalCount - before, long.MinValue, 0);
    }

    private static ImageSet Marked(int count) =>
        new(new(1, 1, 1), new byte[count], [.. Enumerable.Range(0, count).Select(i => (byte)i)], [0], [1]);

    private static long[] Labels(IEnumerable<ImageBatch> batches) => [.. batches.SelectMany(b => b.Labels.data<long>().ToArray())];

    private static float[] Pixels(IEnumerable<ImageBatch> batches) => [.. batches.SelectMany(b => b.Images.data<float>().ToArray())];
}
