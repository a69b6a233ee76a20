using System.Globalization;

namespace Dpwa.Tests.Digits;

/// <summary>Loads or generates images of digits.</summary>
internal static class DigitFiles
{
    private const float White = 16;
    private const int SyntheticCount = 1800;
    private const double SyntheticNoise = 0.5;

    /// <summary>Reads a file. If <paramref name="path"/> is null, generates images instead.</summary>
    /// <exception cref="DigitsException">The file cannot be read or is invalid.</exception>
    public static DigitSet Load(string? path) => path is null ? Synthetic() : Read(path);

    /// <summary>
    /// Reads the format of the UCI data set "Optical recognition of handwritten digits" (scikit-learn's
    /// <c>load_digits</c>). Each line is an image: 64 numbers from 0 to 16, then the label. The first line may be a
    /// header.
    /// </summary>
    private static DigitSet Read(string path)
    {
        var values = new List<float>();
        var labels = new List<int>();
        string[] lines;
        try
        {
            lines = File.ReadAllLines(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new DigitsException($"Cannot read {path}: {e.Message}", e);
        }

        for (int i = 0; i < lines.Length; i++)
        {
            string[] columns = lines[i].Split(',');
            if (lines[i].Length == 0 || (i == 0 && columns.Any(c => c.Any(char.IsAsciiLetter))))
                continue;
            float[] numbers =
            [.. columns.Select(c => float.TryParse(c, CultureInfo.InvariantCulture, out float number) ? number : float.NaN)];
            if (numbers.Length != DigitSet.Pixels + 1
                || !numbers[..^1].All(n => n is >= 0 and <= White)
                || !(numbers[^1] is >= 0 and < Perceptron.Classes && float.IsInteger(numbers[^1])))
                throw new DigitsException($"{path}({i + 1}): expected 64 comma-separated pixels from 0 to 16, followed by the label.");
            values.AddRange(numbers[..^1].Select(n => n / White));
            labels.Add((int)numbers[^1]);
        }

        return labels.Count > 0 ? new([.. values], [.. labels]) : throw new DigitsException($"{path} has no images.");
    }

    /// <summary>
    /// Generates noisy copies of ten random patterns. They are not digits, but equally hard to classify.
    /// </summary>
    private static DigitSet Synthetic()
    {
        var random = new Random(1);
        float[] patterns = [.. Enumerable.Range(0, Perceptron.Classes * DigitSet.Pixels).Select(_ => random.NextSingle())];
        int[] labels = [.. Enumerable.Range(0, SyntheticCount).Select(i => i % Perceptron.Classes)];
        float[] values =
        [.. labels.SelectMany(label => patterns[(label * DigitSet.Pixels)..((label + 1) * DigitSet.Pixels)].Select(Noisy))];
        return new(values, labels);

        // Normally distributed noise, by the Box-Muller transform.
        float Noisy(float pixel) =>
            (float)
                Math.Clamp(
                    pixel + SyntheticNoise * Math.Sqrt(-2 * Math.Log(1 - random.NextDouble())) * Math.Cos(Math.Tau * random.NextDouble()),
                    0,
                    1);
    }
}
