namespace Dpwa.Tests.Support;

/// <summary>A cluster of workers that listen on free TCP ports and know each other.</summary>
/// <remarks>Use it only for what needs sockets or threads. Tests of behavior use <see cref="VirtualMesh"/>.</remarks>
internal sealed class Mesh : IAsyncDisposable
{
    private Mesh(DpwaConnection[] workers) => Workers = workers;

    /// <summary>The default options. Nothing times out, however busy the machine is.</summary>
    public static DpwaOptions Options { get; } =
        new() { Method = GossipMethods.AdPsgd, Seed = 1, Transport = TransportChoice.Tcp, TimeProvider = new FrozenTimeProvider() };

    public DpwaConnection[] Workers { get; }

    public static Mesh Start(int count, DpwaOptions? options = null)
    {
        DpwaConnection[] workers = Strangers(count, options);
        Introduce(workers);
        return new Mesh(workers);
    }

    /// <summary>
    /// Starts workers that have all published before they learn of each other. From the first step on, every exchange
    /// finds a peer that is ready.
    /// </summary>
    public static Mesh Published(int count, Func<int, float[]> values, DpwaOptions? options = null)
    {
        DpwaConnection[] workers = Strangers(count, options);
        for (int i = 0; i < count; i++)
        {
            workers[i].UpdateSend(values(i), 1);
            workers[i].UpdateWait(values(i), 1);
        }

        Introduce(workers);
        return new Mesh(workers);
    }

    /// <summary>Runs a trainer on a thread of its own, as a process would.</summary>
    public static Task<T> OnAThread<T>(Func<T> trainer) =>
        Task.Factory.StartNew(trainer, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    /// <summary>Runs a step of one worker whose batch lasts until the exchange has ended on both sides.</summary>
    public UpdateResult Step(int index, float[] model, double loss = 1)
    {
        Workers[index].UpdateSend(model, loss);
        Eventually.Idle(Workers[index]);
        Eventually.Idle(Workers);
        return Workers[index].UpdateWait(model, loss);
    }

    public async ValueTask DisposeAsync() => await Task.WhenAll(Workers.Select(n => n.DisposeAsync().AsTask()));

    private static DpwaConnection[] Strangers(int count, DpwaOptions? options)
    {
        options ??= Options;
        return [.. Enumerable.Range(0, count).Select(i => new DpwaConnection(Address(i).Name, options with { Workers = [Address(i)] }))];
    }

    private static void Introduce(DpwaConnection[] workers)
    {
        foreach (DpwaConnection worker in workers)
        {
            for (int i = 0; i < workers.Length; i++)
            {
                if (worker != workers[i])
                    worker.AddPeer(Address(i) with { Port = Pair.PortOf(workers[i].ListenEndPoint) });
            }
        }
    }

    private static WorkerAddress Address(int index) => new($"w{index + 1}", "127.0.0.1", 0);
}
