using System.IO.Hashing;
using BenchmarkDotNet.Attributes;
using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Benchmarks;

/// <summary>
/// Reads and writes the envelope of a message. The baseline is the hash of its bytes, which both directions need.
/// </summary>
public class HeaderBenchmarks
{
    private readonly byte[] _bytes = new byte[Envelope.Size];
    private readonly Envelope _header = new()
    {
        Type = MessageType.Snapshot,
        Sender = NameHash.Of("w1"),
        Receiver = NameHash.Of("w2"),
        BodyLength = 45_000_000,
    };

    [GlobalSetup]
    public void Setup() => _header.Write(_bytes);

    [Benchmark(Baseline = true)]
    public ulong Hash() => XxHash3.HashToUInt64(_bytes.AsSpan(0, Envelope.Size - 8));

    [Benchmark]
    public void Write() => _header.Write(_bytes);

    [Benchmark]
    public int Read() => (int)Envelope.TryRead(_bytes, out _);
}
