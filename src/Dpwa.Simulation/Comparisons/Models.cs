using System.Numerics.Tensors;
using Dpwa.Tensors;
using Dpwa.Tensors.Averaging;

namespace Dpwa.Simulation.Comparisons;

/// <summary>Operations on the models of several simulated workers, which have the same layout.</summary>
internal static class Models
{
    public static void Copy(IParameterSet from, IParameterSet to)
    {
        from.Load();
        to.Load();
        for (int i = 0; i < from.Layout.Tensors.Length; i++)
            from.Segment(i).CopyTo(to.Segment(i));
        to.Store();
    }

    /// <summary>Replaces every model with the average of all.</summary>
    public static void Average(IParameterSet[] models)
    {
        Array.ForEach(models, model => model.Load());
        for (int i = 0; i < models[0].Layout.Tensors.Length; i++)
        {
            Span<byte> mean = models[0].Segment(i);
            for (int worker = 1; worker < models.Length; worker++)
                Mixing.Interpolate(mean, models[worker].Segment(i), 1.0 / (worker + 1), models[0].Layout.Tensors[i].Type);
            for (int worker = 1; worker < models.Length; worker++)
                mean.CopyTo(models[worker].Segment(i));
        }

        Array.ForEach(models, model => model.Store());
    }

    /// <summary>Returns the root mean square of the models' Euclidean distances from their average.</summary>
    public static double ConsensusDistance(IParameterSet[] models)
    {
        Array.ForEach(models, model => model.Load());
        Span<float> buffer = new float[WeightBlock.MaxLength];
        Span<float> differences = new float[WeightBlock.MaxLength];
        Span<float> means = new float[WeightBlock.MaxLength];
        double squared = 0;
        foreach (Piece block in models[0].Layout.Blocks)
        {
            // Welford's algorithm gives exactly 0 for equal models.
            Span<float> mean = means[..block.Count];
            Span<float> difference = differences[..block.Count];
            mean.Clear();
            for (int seen = 0; seen < models.Length; seen++)
            {
                TensorPrimitives.Subtract(NarrowTypes.AsFloats(block.In(models[seen]), block.Tensor.Type, buffer), mean, difference);
                TensorPrimitives.MultiplyAdd(difference, 1f / (seen + 1), mean, mean);
                squared += TensorPrimitives.SumOfSquares<float>(difference) * (seen / (seen + 1.0));
            }
        }

        return Math.Sqrt(squared / models.Length);
    }
}
