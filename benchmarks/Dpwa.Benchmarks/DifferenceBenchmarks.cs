using System.Runtime.InteropServices;
using BenchmarkDotNet.Attributes;
using Dpwa.Codecs;
using Dpwa.Model;

namespace Dpwa.Benchmarks;

/// <summary>
/// Encodes 4 Mi float32 values in 4 bits each, as a worker does while it sends them over a slow network, and decodes them. The baseline is
/// a copy of the values.
/// </summary>
public class DifferenceBenchmarks
{
    private const int Elements = 4 << 20;

    private readonly float[] _copy = new float[Elements];
    private Model _model = null!;
    private Snapshot _own = null!;
    private QuantizedCodec _differences = null!;
    private byte[] _encoded = null!;
    private IncomingPayload _theirs = null!;

    [GlobalSetup]
    public void Setup()
    {
        _model = new Model(Elements);
        _own = _model.ToSnapshot();
        _differences = new QuantizedCodec(_model.Layout);
        byte[] scales = QuantizedCodec.FirstScales(_model.Layout);
        _differences.Propose(_model.Layout.Whole, scales, scales);
        scales.CopyTo(_differences.PeerScales.AsSpan());
        _theirs = _model.ToSnapshot().Incoming.Expect(_model.Layout.Whole);
        using var all = new MemoryStream();
        _differences.Begin(_own, _theirs, seed: 1);
        while (_differences.Encode() is { IsEmpty: false } piece)
            all.Write(piece.Span);
        _encoded = all.ToArray();
    }

    [Benchmark(Baseline = true)]
    public void Plain_copy() => MemoryMarshal.Cast<byte, float>(_model.Payload.AsSpan())[..Elements].CopyTo(_copy);

    [Benchmark]
    public long Encode()
    {
        _differences.Begin(_own, _theirs, seed: 1);
        long sent = 0;
        while (_differences.Encode() is { IsEmpty: false } piece)
            sent += piece.Length;
        return sent;
    }

    [Benchmark]
    public int Decode()
    {
        _differences.Begin(_own, _theirs, seed: 1);
        int at = 0;
        while (_differences.Input is { IsEmpty: false } next)
        {
            _encoded.AsSpan(at, next.Length).CopyTo(next.Span);
            at += next.Length;
            _differences.Decode(next.Length);
        }

        return at;
    }
}
