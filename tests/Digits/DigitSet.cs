namespace Dpwa.Tests.Digits;

/// <summary>
/// Images of 8 × 8 pixels with their labels. The pixels are values from 0 to 1, row by row, one image after another.
/// </summary>
internal sealed record DigitSet(float[] Values, int[] Labels)
{
    /// <summary>The number of pixels per image.</summary>
    public const int Pixels = 64;

    // One image in five is for testing.
    private const int TestShare = 5;

    public int Count => Labels.Length;

    public ReadOnlySpan<float> Image(int index) => Values.AsSpan(index * Pixels, Pixels);

    /// <summary>
    /// Splits the images into four fifths for training and one fifth for testing, the same way in every process.
    /// </summary>
    public (DigitSet Train, DigitSet Test) Split()
    {
        int[] deck = [.. Enumerable.Range(0, Count)];
        new Random(Seed: 0).Shuffle(deck);
        ILookup<bool, int> parts = Enumerable.Range(0, Count).ToLookup(i => i % TestShare == 0, i => deck[i]);
        return (Of(parts[false]), Of(parts[true]));
    }

    private DigitSet Of(IEnumerable<int> indices)
    {
        int[] chosen = [.. indices];
        return new([.. chosen.SelectMany(i => Image(i).ToArray())], [.. chosen.Select(i => Labels[i])]);
    }
}
