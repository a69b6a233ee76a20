using System.Net;
using System.Security.Cryptography;
using BenchmarkDotNet.Attributes;
using Dpwa.Methods.AdPsgd;
using Dpwa.Tests.Support;
using Microsoft.Extensions.Logging;

namespace Dpwa.Benchmarks;

/// <summary>
/// A whole exchange of AD-PSGD: offer, swap, verify, average, and the update of both models. The model has 1 MB, and both
/// workers run in this process. The baseline is three copies of the parameters.
/// </summary>
public class ExchangeBenchmarks
{
    private const int Elements = 1 << 18;

    private readonly float[] _mine = new float[Elements];
    private readonly float[] _theirs = new float[Elements];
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
            _mine.CopyTo(_theirs, 0);
    }

    [Benchmark]
    public UpdateOutcome Tcp() => Step();

    [Benchmark]
    public UpdateOutcome Tls() => Step();

    private UpdateOutcome Step()
    {
        _nodes[0].UpdateSend(_mine, 1);

        // A training step would run here. Polling with UpdateWait would add passes over the parameters.
        while (!IsIdle(_nodes[0]) || !IsIdle(_nodes[1]))
            Thread.Yield();
        _nodes[1].UpdateWait(_theirs, 1);
        UpdateResult result = _nodes[0].UpdateWait(_mine, 1);
        return result.Outcome == UpdateOutcome.Averaged
            ? result.Outcome
            : throw new InvalidOperationException($"{result.Outcome}: {result.Reason}");
    }

    /// <summary>Creates two workers that have both published before the first exchange.</summary>
    private void Start(ClusterKeySource? key)
    {
        WorkerAddress[] names = [new("w1", "127.0.0.1", 0), new("w2", "127.0.0.1", 0)];
        var options = new DpwaOptions
        {
            Seed = 1,
            Timeout = TimeSpan.FromSeconds(20),
            Transport = TransportChoice.Tcp,
            Method = "ad-psgd",
            ClusterKey = key,

            // Otherwise, the library would warn that nothing is learned.
            LoggerFactory = new LoggerFactory(),
        };
        _nodes = [.. names.Select(n => new DpwaConnection(n.Name, options with { Workers = [n] }))];
        foreach (DpwaConnection node in _nodes)
        {
            node.UpdateSend(_mine, 1);
            node.UpdateWait(_mine, 1);
        }

        for (int i = 0; i < 2; i++)
            _nodes[1 - i].AddPeer(names[i] with { Port = ((IPEndPoint)_nodes[i].ListenEndPoint).Port });
    }

    private static bool IsIdle(DpwaConnection node) => ((AdPsgdMethod)node.Worker.Parts.Model!.Method).Exchange.IsIdle;
}
