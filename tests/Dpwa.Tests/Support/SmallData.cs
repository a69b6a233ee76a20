namespace Dpwa.Tests.Support;

/// <summary>Points around the centers of four classes.</summary>
internal sealed class SmallData
{
    public const int Inputs = 8, Classes = 4;

    private readonly float[][] _centers;
    private readonly (float[] Point, int Label)[] _test;

    public SmallData(int seed)
    {
        var random = new Random(seed);
        _centers = [.. Enumerable.Range(0, Classes).Select(_ => Center())];
        _test = [.. Enumerable.Range(0, 1000).Select(i => (Draw(random, i % Classes), i % Classes))];

        float[] Center() => [.. Enumerable.Range(0, Inputs).Select(_ => 2 * random.NextSingle() - 1)];
    }

    public float[] Draw(Random random, int label) =>
        [.. _centers[label].Select(center => center + 2 * (random.NextSingle() + random.NextSingle() - 1))];

    public double Accuracy(ReadOnlySpan<float> model)
    {
        int right = 0;
        Span<float> hidden = stackalloc float[SmallNet.Hidden], shares = stackalloc float[Classes];
        foreach ((float[] point, int label) in _test)
        {
            SmallNet.Classify(model, point, hidden, shares);
            right += shares.IndexOf(shares.ToArray().Max()) == label ? 1 : 0;
        }

        return right / (double)_test.Length;
    }
}
