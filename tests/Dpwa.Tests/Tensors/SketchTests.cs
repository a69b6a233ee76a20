using System.Runtime.InteropServices;
using Dpwa.Cli.Watch;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Tensors;

/// <summary>Tests the sketch of 1,024 numbers that summarizes a model of any size.</summary>
public class SketchTests
{
    /// <summary>
    /// The documented bound: if two models differ in thousands of weights, the estimated distance has a standard
    /// deviation of 2.2%, so 99.9% of the estimates are within 7.5%.
    /// </summary>
    [Fact]
    public void The_distance_of_two_models_is_within_the_bound()
    {
        const int elements = 100_000;
        double squares = 0;
        const int trials = 30;
        for (int seed = 0; seed < trials; seed++)
        {
            float[] a = Normal.Values(elements, seed), b = Normal.Values(elements, 1000 + seed);
            double exact = Math.Sqrt(a.Zip(b).Sum(p => ((double)p.First - p.Second) * ((double)p.First - p.Second))) / 2;
            double ratio = Distance(Sketch(a), Sketch(b))!.Value / exact;
            Assert.InRange(ratio, 1 - 0.09, 1 + 0.09);
            squares += (ratio - 1) * (ratio - 1);
        }

        // The theoretical value is 2.2%. With only 30 trials, it may come out 50% higher.
        Assert.InRange(Math.Sqrt(squares / trials), 0.022 / 2, 0.022 * 1.5);
    }

    /// <summary>The status of a worker that diverges must still be readable, and JSON has no infinity.</summary>
    [Fact]
    public void Weights_near_overflow_have_no_sketch()
    {
        float[] values = new float[5000];
        values.AsSpan().Fill(float.MaxValue);
        Assert.Empty(Sketch(values));
    }

    /// <summary>The signs must never change, because workers of different versions are compared.</summary>
    [Fact]
    public void The_signs_are_those_of_the_documentation()
    {
        float[] ones = new float[3000];
        ones.AsSpan().Fill(1);
        float[] sketch = Sketch(ones);
        float[] byHand = new float[ParameterSketch.Length];
        for (int i = 0; i < ones.Length; i++)
            byHand[i % ParameterSketch.Length] += Sign(i / ParameterSketch.Length, i % ParameterSketch.Length);
        Assert.Equal(byHand, sketch);
    }

    [Fact]
    public void A_sketch_covers_all_element_types_but_no_statistics()
    {
        var layout = new ParameterLayout(
        [
            new TensorInfo("a", [3], ElementType.Float32, TensorRole.Parameter),
            new TensorInfo("s", [2], ElementType.Float32, TensorRole.Statistic),
            new TensorInfo("b", [2], ElementType.Float64, TensorRole.Parameter),
            new TensorInfo("c", [2], ElementType.BFloat16, TensorRole.Parameter),
            new TensorInfo("d", [2], ElementType.Float16, TensorRole.Parameter),
        ]);
        Snapshot snapshot = StandaloneSnapshot.Of(layout);
        Write<float>(0, [1, 2, 3]);
        Write<float>(1, [100, 100]);
        Write<double>(2, [4, 5]);
        Write<ushort>(3, [0x40C0, 0x40E0]);
        Write<Half>(4, [(Half)8, (Half)9]);
        float[] expected = new float[ParameterSketch.Length];
        float[][] parts = [[1, 2, 3], [4, 5], [6, 7], [8, 9]];
        for (int block = 0; block < parts.Length; block++)
        {
            for (int i = 0; i < parts[block].Length; i++)
                expected[i] += parts[block][i] * Sign(block, i);
        }

        Assert.Equal(expected, ParameterSketch.Of(snapshot));

        void Write<T>(int tensor, T[] values)
            where T : unmanaged => MemoryMarshal.AsBytes(values.AsSpan()).CopyTo(layout.Pieces[tensor].In(snapshot));
    }

    /// <summary>
    /// A sketch that is empty, invalid or of another model does not prevent the comparison of the others.
    /// </summary>
    [Fact]
    public void Only_workers_with_the_majority_model_are_compared()
    {
        Assert.Null(Distance());
        Assert.Null(Distance([1], [1, 2]));
        Assert.Equal(1, Distance([1], [], [float.NaN], [3]));
        Assert.Equal(1, ConsensusDistance.Estimate([Of([100], fingerprint: 2), Of([1]), Of([3])]));
        Assert.Equal(1, ConsensusDistance.Estimate([Of([1]), Of([1, 2, 3]), Of([3])]));
        Assert.Null(ConsensusDistance.Estimate([Of([1]), Of([3], fingerprint: 2)]));
    }

    private static double? Distance(params float[][] sketches) => ConsensusDistance.Estimate(sketches.Select(s => Of(s)));

    private static WorkerStatus Of(float[] sketch, ulong fingerprint = 1) => new()
    {
        Name = "w1",
        Version = "1",
        Incarnation = 1,
        Process = 1,
        Started = DateTimeOffset.UnixEpoch,
        Now = DateTimeOffset.UnixEpoch,
        Fingerprint = fingerprint,
        Sketch = sketch,
    };

    private static float Sign(int block, int i)
    {
        ulong z = unchecked(0x6470776121736B21 + ((ulong)block * 16 + (ulong)(i / 64) + 1) * 0x9E3779B97F4A7C15);
        z = unchecked((z ^ (z >> 30)) * 0xBF58476D1CE4E5B9);
        z = unchecked((z ^ (z >> 27)) * 0x94D049BB133111EB);
        return (((z ^ (z >> 31)) >> (i % 64)) & 1) == 0 ? 1 : -1;
    }

    private static float[] Sketch(float[] values)
    {
        Snapshot snapshot = StandaloneSnapshot.Of(ParameterLayout.Flat(values.Length));
        MemoryMarshal.AsBytes(values.AsSpan()).CopyTo(snapshot.Slice(0, snapshot.Length).Span);
        return ParameterSketch.Of(snapshot);
    }
}
