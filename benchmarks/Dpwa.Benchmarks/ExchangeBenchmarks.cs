using System.Security.Cryptography;
using BenchmarkDotNet.Attributes;

namespace Dpwa.Benchmarks;

/// <summary>
/// A whole step of a worker that averages with a peer: publish, request, send, receive, verify, average. The model has
/// 1 MB, and both workers run in this process. The baseline is only the passes over the parameters.
/// </summary>
public class ExchangeBenchmarks
{
    private const int Elements = 1 << 18;

    private readonly float[] _mine = new float[Elements];
    private readonly float[] _copy = new float[Elements];
    private DpwaConnection[] _nodes = [];

    [GlobalSetup(Target = nameof(Tcp))]
    public void SetupTcp() => Start(key: null);

    [GlobalSetup(Target = nameof(Tls))]
    public void SetupTls()
    {
        string file = Path.GetTempFileName();
        File.WriteAllText(file, RandomNumberGenerator.GetHexString(64));
        Start(new ClusterKeySource(file));
    }

    [GlobalCleanup]
    public void Cleanup() => Array.ForEach(_nodes, n => n.Dispose());

    [Benchmark(Baseline = true)]
    public void Copies()
    {
        for (int i = 0; i < 3; i++)
            _mine.CopyTo(_copy, 0);
    }

    [Benchmark]
    public UpdateOutcome Tcp() => Step();

    [Benchmark]
    public UpdateOutcome Tls() => Step();

    private UpdateOutcome Step()
    {
        // A worker averages with each snapshot only once, so the peer must publish a new one.
        _nodes[1].UpdateSend(_mine, 1);
        _nodes[0].UpdateSend(_mine, 1);
        UpdateResult result = _nodes[0].UpdateWait(_mine, 1);
        return result.Outcome == UpdateOutcome.Averaged
            ? result.Outcome
            : throw new InvalidOperationException($"{result.Outcome}: {result.Reason}");
    }

    /// <summary>Creates two workers that have both published before the first exchange.</summary>
    private void Start(ClusterKeySource? key)
    {
        DpwaNode[] names = [new("w1", "127.0.0.1", 0), new("w2", "127.0.0.1", 0)];
        DpwaOptions options =
            new() { Method = "dpwa", Seed = 1, Timeout = TimeSpan.FromSeconds(20), Transport = TransportChoice.Tcp, ClusterKey = key };
        _nodes = [.. names.Select(n => new DpwaConnection(n.Name, options with { Nodes = [n] }))];
        foreach (DpwaConnection node in _nodes)
        {
            node.UpdateSend(_mine, 1);
            node.UpdateWait(_mine, 1);
        }

        int port = _nodes[1].ListenEndPoint switch
        {
            System.Net.IPEndPoint ip => ip.Port,
            System.Net.DnsEndPoint dns => dns.Port,
            _ => throw new InvalidOperationException("an end point without a port"),
        };
        _nodes[0].AddPeer(names[1] with { Port = port });
    }
}
