using System.Runtime.InteropServices;
using BenchmarkDotNet.Attributes;
using Dpwa.Methods;
using Dpwa.Methods.OneWay;
using Dpwa.Methods.Sparse;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Tests.Support;
using Microsoft.Extensions.Logging;

namespace Dpwa.Benchmarks;

/// <summary>
/// Sparse gossip among four workers, for 1 Mi float32 values: a visit of every block, and a peer's message about every block, which is
/// then applied to the weights. Both publish 4 % of the values. The baseline is a copy of all values.
/// </summary>
public class SparseBenchmarks
{
    private const int Elements = 1 << 20, Workers = 4, Steps = 8, Gap = 25;

    private readonly SparseGossip _method = new(modelSize: 1_000_000_000);
    private readonly Model _model = new(Elements);

    /// <summary>Visits alternate between two models, so that there always is a residual.</summary>
    private readonly float[][] _weights = [new float[Elements], new float[Elements]];

    private DpwaConnection _worker = null!;
    private Piece[] _blocks = [];
    private byte[][] _messages = [];
    private Snapshot _anchor = null!;
    private PendingChanges _changes = null!;
    private WeightBlock _block = null!;
    private int _visits;

    [GlobalSetup]
    public void Setup()
    {
        var random = new Random(1);
        foreach (float[] weights in _weights)
        {
            foreach (ref float weight in weights.AsSpan())
                weight = random.NextSingle() - 0.5f;
        }

        // The messages carry the status of a worker. It has no peers, so they go nowhere.
        _worker = new("w1", new() { Workers = [new("w1", "127.0.0.1", 0)], LoggerFactory = new LoggerFactory() }, _model);
        _worker.UpdateSend(loss: 1);
        _blocks = _model.Layout.Blocks;
        _messages = [.. _blocks.Select(block => MessageFor(block.Count, random))];
        (_anchor, _changes) = (_model.ToSnapshot(), new(_blocks, StripeMap.For(_method, _blocks.Length)));
        MethodParts parts = _worker.Worker.Parts.Model!.Parts;
        var publisher = new Publisher(parts.Context, parts.Ledgers, parts.Policies, parts.Live, parts.Contacts, new(parts.Server.Pinned));
        _block = new(_changes, new(isOn: true, _model.Layout.Tensors.Length), publisher, parts.Context.Peers, random);
        _method.Reset(_blocks.Length);
    }

    [GlobalCleanup]
    public void Cleanup() => _worker.Dispose();

    [Benchmark(Baseline = true)]
    public void Plain_copy() => _weights[0].CopyTo(_weights[1], 0);

    [Benchmark]
    public void Visit()
    {
        ReadOnlySpan<float> weights = _weights[_visits++ % 2];
        for (int index = 0; index < _blocks.Length; weights = weights[_blocks[index++].Count..])
        {
            _block.Select(_anchor, lastResidual: null, index, source: 0);

            // This worker has no peers, so it publishes in a quarter of the steps what each of four would.
            (_block.Steps, _block.Budget) = (Steps / Workers, WeightBlock.MaxMessageBytes);
            _method.Visit(_block, _block.Measure(MemoryMarshal.AsBytes(weights[.._block.Length])));
        }
    }

    [Benchmark]
    public void Receive()
    {
        for (int index = 0; index < _blocks.Length; index++)
        {
            _block.Select(_anchor, lastResidual: null, index, source: 1);
            if (!_method.Receive("w2", _block, _messages[index]))
                throw new InvalidOperationException("The message is malformed.");
            _changes[index]!.ApplyTo(_blocks[index].In(_model));
            _changes.Remove(index);
        }
    }

    private static byte[] MessageFor(int length, Random random)
    {
        int[] indices = [.. Enumerable.Range(0, length).Where(index => index == 0 || random.Next(Gap) == 0)];
        int[] levels = [.. indices.Select(_ => random.Next(-64, 64))];
        return [.. SparseCodec.Encode(length, indices, levels, step: 1f / 128, new byte[SparseCodec.BufferBytes])];
    }
}
