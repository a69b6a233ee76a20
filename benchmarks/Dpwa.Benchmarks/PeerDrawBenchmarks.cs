using BenchmarkDotNet.Attributes;
using Dpwa.Peers;

namespace Dpwa.Benchmarks;

/// <summary>
/// Draws a random peer, after half of them have failed. The cost must not grow with their number.
/// </summary>
public class PeerDrawBenchmarks
{
    private PeerTable _few = null!, _many = null!;

    [GlobalSetup]
    public void Setup() => (_few, _many) = (Table(20), Table(10_000));

    [Benchmark(Baseline = true)]
    public string? Among_20() => Draw(_few);

    [Benchmark]
    public string? Among_10_000() => Draw(_many);

    private static string? Draw(PeerTable table)
    {
        table.Prepare(TimeSpan.FromSeconds(1), exchange: 1);
        return table.DrawByScore()?.Name;
    }

    private static PeerTable Table(int nodes)
    {
        var members = new PeerList(Enumerable.Range(0, nodes).Select(i => new WorkerAddress($"w{i}", "host", 1 + i)));
        var table = new PeerTable(members, NameHash.Of("w0"), new Random(1));
        for (int i = 1; i <= nodes / 2; i++)
            table.Record(NameHash.Of($"w{i}"))!.Failed(TimeSpan.Zero, new(FailureKind.Closed, ""), TimeSpan.Zero, jitter: 0.5);
        return table;
    }
}
