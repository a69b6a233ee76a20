using System.Numerics.Tensors;
using Dpwa.Cluster.Membership;
using Dpwa.Run.Replicas;
using Dpwa.Simulation.Machines;
using Dpwa.Tensors;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The mean of all workers' models at the moment when they stop changing, which a dense final merge would compute.</summary>
internal sealed class ExactMean
{
    private readonly float[][] _pieces;
    private readonly HashSet<int> _added = [];

    /// <summary>Watches the workers of a cluster that is about to end its run.</summary>
    public ExactMean(VirtualCluster cluster)
    {
        _pieces = [.. cluster[0].Worker.Layout!.Pieces.Select(piece => new float[piece.Count])];
        foreach (int rank in Enumerable.Range(0, cluster.Count))
        {
            Heartbeats heartbeats = cluster[rank].Worker.Heartbeats;
            heartbeats.Changed += () =>
            {
                if (heartbeats.View.All.Any(one => one.Stage == RunStage.Main) && _added.Add(rank))
                    Add(cluster[rank].Worker.Model!.Parts.Replica.Newest!, 1f / cluster.Count);
            };
        }
    }

    public void CopyTo(IParameterSet model)
    {
        model.Load();
        foreach ((Piece piece, float[] mean) in model.Layout.Pieces.Zip(_pieces))
            NarrowTypes.FromFloats(mean, piece.Tensor.Type, piece.In(model));
        model.Store();
    }

    private void Add(Snapshot model, float share)
    {
        foreach ((Piece piece, float[] mean) in model.Layout.Pieces.Zip(_pieces))
        {
            ReadOnlySpan<float> values = NarrowTypes.AsFloats(piece.In(model), piece.Tensor.Type, new float[mean.Length]);
            TensorPrimitives.MultiplyAdd(values, share, mean, mean);
        }
    }
}
