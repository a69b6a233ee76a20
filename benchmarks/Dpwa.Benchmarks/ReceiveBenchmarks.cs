using System.IO.Hashing;
using BenchmarkDotNet.Attributes;
using Dpwa.Replication;

namespace Dpwa.Benchmarks;

/// <summary>
/// Processes 16 MB as a worker does while they arrive: it hashes each piece and checks that all values are finite. The
/// baseline is the hash alone.
/// </summary>
public class ReceiveBenchmarks
{
    private const int Piece = 256 * 1024;

    private readonly XxHash3 _hash = new();
    private Model _model = null!;
    private IncomingPayload _body = null!;

    [GlobalSetup]
    public void Setup()
    {
        _model = new Model(4 << 20);
        _body = _model.ToSnapshot().Incoming.Expect(_model.Layout.Whole);
    }

    [Benchmark(Baseline = true)]
    public ulong Hash()
    {
        _hash.Reset();
        for (ReadOnlySpan<byte> rest = _body.Slice(0, _body.Length).Span; !rest.IsEmpty; rest = rest[Math.Min(Piece, rest.Length)..])
            _hash.Append(rest[..Math.Min(Piece, rest.Length)]);
        return _hash.GetCurrentHashAsUInt64();
    }

    [Benchmark]
    public bool Hash_and_scan()
    {
        _hash.Reset();
        _body.Expect(_body.Range);
        for (long at = 0; at < _body.Length;)
        {
            Span<byte> next = _body.Slice(at, Math.Min(Piece, _body.Length - at)).Span;
            _hash.Append(next);
            _body.ArrivedUntil(at += next.Length);
        }

        return _body.IsFinite && _hash.GetCurrentHashAsUInt64() != 0;
    }
}
