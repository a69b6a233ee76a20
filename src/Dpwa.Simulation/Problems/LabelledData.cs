using System.Globalization;
using Dpwa.Simulation.Machines;

namespace Dpwa.Simulation.Problems;

/// <summary>Samples with labels.</summary>
internal sealed class LabelledData
{
    internal const int SyntheticClasses = 10;
    private readonly float[] _features;

    private LabelledData(float[] features, int[] labels, int featureCount)
    {
        (_features, Labels, FeatureCount) = (features, labels, featureCount);
        Classes = labels.Max() + 1;
    }

    /// <summary>The label of each sample, starting from 0.</summary>
    public IReadOnlyList<int> Labels { get; }

    /// <summary>The number of features per sample.</summary>
    public int FeatureCount { get; }

    /// <summary>The number of different labels.</summary>
    public int Classes { get; }

    /// <summary>Returns the features of a sample.</summary>
    public ReadOnlySpan<float> Features(int sample) => _features.AsSpan(sample * FeatureCount, FeatureCount);

    /// <summary>
    /// Generates samples of ten classes, normally distributed with variance 1 around the centre of their class. The distance between
    /// centres is about 3, so a linear model classifies most samples correctly, but not all. The same seed gives the same samples.
    /// </summary>
    /// <param name="featureCount">The number of features, at least 1.</param>
    /// <param name="samples">The number of samples, at least 10.</param>
    /// <param name="seed">The seed.</param>
    /// <exception cref="ArgumentOutOfRangeException">A number is too small, or there are too many values for an array.</exception>
    public static LabelledData Synthetic(int featureCount, int samples, int seed)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(featureCount, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(samples, SyntheticClasses);
        ArgumentOutOfRangeException.ThrowIfGreaterThan((long)samples * featureCount, Array.MaxLength, nameof(featureCount));
        var random = new NormalStream(seed, -2);
        double spread = 3 / Math.Sqrt(2.0 * featureCount);
        double[] centres = new double[SyntheticClasses * featureCount];
        foreach (ref double centre in centres.AsSpan())
            centre = spread * random.NextNormal();
        float[] features = new float[samples * featureCount];
        int[] labels = new int[samples];
        for (int i = 0; i < features.Length; i++)
        {
            int label = labels[i / featureCount] = i / featureCount % SyntheticClasses;
            features[i] = (float)(centres[label * featureCount + i % featureCount] + random.NextNormal());
        }

        return new(features, labels, featureCount);
    }

    /// <summary>
    /// Reads a CSV file with a header line and one sample per line. The last column is the label, a whole number from 0. Features are
    /// divided by the largest absolute value.
    /// </summary>
    /// <exception cref="SimulationException">The file cannot be read, or a line is invalid.</exception>
    public static LabelledData Read(string path)
    {
        if (string.IsNullOrWhiteSpace(path))
            throw new SimulationException("The name of the data file is empty.");
        try
        {
            return Parse(path, File.ReadLines(path));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException or NotSupportedException)
        {
            throw new SimulationException($"Cannot read {path}: {e.Message}");
        }
    }

    private static LabelledData Parse(string path, IEnumerable<string> lines)
    {
        const int maxLabels = 1000;
        var features = new List<float>();
        var labels = new List<int>();
        int columns = 0, number = 0;
        foreach (string line in lines)
        {
            number++;
            if (number == 1 || string.IsNullOrWhiteSpace(line))
                continue;
            string[] cells = line.Split(',');
            columns = columns == 0 ? cells.Length : columns;
            if (cells.Length != columns || columns < 2)
                throw Wrong($"the line has {cells.Length} columns, but all lines must have the same number of columns, and at least two");
            foreach (string cell in cells.AsSpan(..^1))
            {
                if (!float.TryParse(cell, NumberStyles.Float, CultureInfo.InvariantCulture, out float value) || !float.IsFinite(value))
                    throw Wrong($"'{cell}' is not a number");
                features.Add(value);
            }

            if (!int.TryParse(cells[^1], NumberStyles.None, CultureInfo.InvariantCulture, out int label) || label >= maxLabels)
                throw Wrong($"the label '{cells[^1]}' in the last column is not an integer from 0 to {maxLabels - 1}");
            labels.Add(label);
        }

        if (labels.Count == 0)
            throw new SimulationException($"{path} has no samples. The first line is the header, and each further line is a sample.");
        float[] scaled = [.. features];
        float largest = Math.Max(scaled.Max(Math.Abs), float.Epsilon);
        foreach (ref float value in scaled.AsSpan())
            value /= largest;
        return new(scaled, [.. labels], columns - 1);

        SimulationException Wrong(string what) => new($"{path}:{number}: {what}");
    }
}
