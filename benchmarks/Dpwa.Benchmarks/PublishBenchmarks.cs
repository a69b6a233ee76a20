using BenchmarkDotNet.Attributes;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Tensors.Averaging;

namespace Dpwa.Benchmarks;

/// <summary>
/// Publishes a model of 16 MB: a copy that also checks that all values are finite. The baseline is the copy alone.
/// </summary>
public class PublishBenchmarks
{
    private Model _model = null!;
    private Snapshot _snapshot = null!;

    [GlobalSetup]
    public void Setup()
    {
        _model = new Model(4 << 20);
        _snapshot = _model.ToSnapshot();
    }

    [Benchmark(Baseline = true)]
    public void Plain_copy()
    {
        foreach (Piece piece in _model.Layout.Pieces)
            piece.In(_model).CopyTo(piece.In(_snapshot));
    }

    [Benchmark]
    public bool Publish() => LiveKernels.Publish(_model, _snapshot);
}
