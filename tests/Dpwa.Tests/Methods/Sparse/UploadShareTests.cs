using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.Sparse;

/// <summary>Compares what the summary says about a slow upload with the part of each worker's updates in the final model.</summary>
public class UploadShareTests
{
    private const int Steps = 200;

    // A long timeout makes the heartbeats rare, which would fill so slow a link.
    private static readonly DpwaOptions Sparse = new() { Method = GossipMethods.Sparse, Timeout = TimeSpan.FromMinutes(1) };

    [Theory]
    [InlineData(2, 1, 512)]
    [InlineData(4, 1, 256)]
    [InlineData(4, 128, 2048)]
    public void The_updates_that_a_far_slower_upload_loses_count_as_missing(int workers, double usualStepsPerModel, double slowSteps)
    {
        using var run = new Walk(workers) { Network = NoisyQuadratic.Links(usualStepsPerModel) };
        run.Connect(run.Workers[^1], run.Options with { MaxUpload = 8 * NoisyQuadratic.RateOf(slowSteps) / 1e6 });

        (RunSummary summary, double[] kept) = run.Complete();

        double truth = (1 - kept[^1] / kept[..^1].Average()) / workers;
        Assert.InRange(truth, 0.15, 0.45);
        Assert.Equal(truth, summary.MissingShare, tolerance: truth / 4);
        Assert.Equal([$"w{workers}"], summary.Workers.Where(worker => worker.MissingSteps > 0).Select(worker => worker.Name));
        Assert.Contains($"The model lacks about {100 * summary.MissingShare:0} % of the updates.", $"{summary}");
    }

    [Theory]
    [InlineData(512, 1)]
    [InlineData(128, 3)]
    [InlineData(1, 3)]
    public void Equal_links_lose_nothing_however_slow_they_or_the_steps_are(double stepsPerModel, double slowdown)
    {
        using var run = new Walk(3) { Network = NoisyQuadratic.Links(stepsPerModel) };
        run[0].Slowdown = slowdown;

        Assert.Equal(0, run.Complete().Summary.MissingShare);
    }

    [Fact]
    public void A_slow_upload_loses_nothing_if_only_a_few_weights_change()
    {
        using var run = new Walk(2, changing: 64);
        run.Connect(run[1], run.Options with { MaxUpload = 8 * NoisyQuadratic.RateOf(512) / 1e6 });

        (RunSummary summary, double[] kept) = run.Complete();

        Assert.InRange(kept[1] / kept[0], 0.5, 2);
        Assert.Equal(0, summary.MissingShare);
    }

    private sealed class Walk(int workers, int changing = NoisyQuadratic.Length) : Fleet<Walker>(workers, Sparse)
    {
        /// <summary>Returns the summary, and the share of each worker's updates in the final model.</summary>
        public (RunSummary Summary, double[] Kept) Complete()
        {
            Train(Steps);
            MergeResult[] results = Merge();
            int saver = Array.FindIndex(results, result => result.Saves);
            return (results[saver].Summary, [.. Workers.Select(worker => worker.ShareIn(this[saver].Weights))]);
        }

        protected override Walker CreateWorker(int index) => new(index, changing);
    }

    /// <summary>Takes random steps from zero. Those of different workers are orthogonal, so a projection finds each one's part.</summary>
    private sealed class Walker(int index, int changing) : FleetWorker(index), IParameterSet
    {
        private readonly Random _random = new(7919 * (index + 1));
        private readonly float[] _sum = new float[NoisyQuadratic.Length];

        public ParameterLayout Layout { get; } = new([new("w", [NoisyQuadratic.Length], ElementType.Float32, TensorRole.Parameter)]);

        public float[] Weights { get; } = new float[NoisyQuadratic.Length];

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(Weights.AsSpan());

        public double ShareIn(float[] model) => TensorPrimitives.Dot(model, _sum) / TensorPrimitives.SumOfSquares(_sum);

        public override void Learn()
        {
            for (int i = 0; i < changing; i++)
            {
                float update = 0.001f * (2 * _random.NextSingle() - 1);
                Weights[i] += update;
                _sum[i] += update;
            }
        }
    }
}
