using System.Net;
using Dpwa.Tests.Shared;

namespace Dpwa.Monitoring.Tests.Support;

/// <summary>Workers that know each other over TCP, on free ports, and have all published.</summary>
internal sealed class Workers : IAsyncDisposable
{
    private readonly float[][] _values;
    private IEnumerator<long>[]? _plans;

    public Workers(int count)
    {
        _values = [.. Enumerable.Range(0, count).Select(i => new float[] { i, 0, 0 })];
        Connections =
        [
            .. Enumerable
                .Range(1, count)
                .Select(i => new DpwaConnection(
                    $"w{i}",
                    new DpwaOptions
                    {
                        Workers = [new WorkerAddress($"w{i}", "127.0.0.1", 0)],
                        Seed = 1,
                        Bootstrap = BootstrapSource.None,
                        Method = "ad-psgd",
                        Transport = TransportChoice.Tcp,
                        Timeout = TimeSpan.FromSeconds(20),
                    })),
        ];
        for (int i = 0; i < count; i++)
            Connections[i].UpdateSend(_values[i], 1);
        foreach (DpwaConnection worker in Connections)
        {
            for (int i = 0; i < count; i++)
            {
                if (worker != Connections[i])
                    worker.AddPeer(new WorkerAddress($"w{i + 1}", "127.0.0.1", ((IPEndPoint)Connections[i].ListenEndPoint).Port));
            }
        }
    }

    public DpwaConnection[] Connections { get; }

    /// <summary>Runs steps of each worker until it has averaged, one worker after the other.</summary>
    public void Average()
    {
        foreach ((DpwaConnection worker, float[] values) in Connections.Zip(_values))
        {
            worker.AddSamples(10);
            Exchanges.UntilAveragedAsync(worker, values).GetAwaiter().GetResult();
        }
    }

    /// <summary>Averages in a loop with a plan, until each worker has estimated the time left, so that it has every metric.</summary>
    public void AverageWithPlan()
    {
        _plans ??= [.. Connections.Select(worker => worker.Steps(1_000_000_000).GetEnumerator())];
        do
        {
            Assert.All(_plans, plan => Assert.True(plan.MoveNext()));
            Average();
        }
        while (Connections.Any(worker => worker.Worker.View.Status.SecondsLeft is null));
    }

    public async ValueTask DisposeAsync() => await Task.WhenAll(Connections.Select(n => n.DisposeAsync().AsTask()));
}
