using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;

namespace Dpwa.Tests.Support;

/// <summary>
/// The twin of <see cref="Mesh"/> in virtual time, where every run is the same. Worker <c>i</c> is named <c>w{i+1}</c>, and a message
/// takes 1 ms.
/// </summary>
internal sealed class VirtualMesh : IDisposable
{
    /// <summary>The duration of a batch. A healthy exchange is much shorter.</summary>
    public static readonly TimeSpan Batch = TimeSpan.FromMilliseconds(500);

    private readonly List<DpwaConnection> _all = [];

    /// <summary>Creates a cluster in which no worker runs yet.</summary>
    public VirtualMesh(int count, DpwaOptions? options = null, VirtualNetworkSettings? network = null, int seed = 1)
    {
        Options = (options ?? new()).Workers(count);
        Cluster = new VirtualCluster(Options, seed, network);
        Workers = new DpwaConnection[count];
    }

    public DpwaOptions Options { get; }

    public VirtualCluster Cluster { get; }

    /// <summary>The newest connection of each worker.</summary>
    public DpwaConnection[] Workers { get; }

    public static VirtualMesh Start(int count, DpwaOptions? options = null, VirtualNetworkSettings? network = null)
    {
        var mesh = new VirtualMesh(count, options, network);
        for (int i = 0; i < count; i++)
            mesh.Connect(i);
        return mesh;
    }

    /// <summary>Starts a worker for each model. All have taken one step alone, so every exchange finds a peer that is ready.</summary>
    public static VirtualMesh Published(float[][] models, DpwaOptions? options = null, VirtualNetworkSettings? network = null)
    {
        var mesh = new VirtualMesh(models.Length, options, network);
        for (int i = 0; i < models.Length; i++)
        {
            // The loopback address keeps the worker on one machine with its later peers, so that auto means AD-PSGD.
            WorkerAddress own = mesh.Options.Workers[i] with { Host = "localhost" };
            mesh.Connect(i, options: mesh.Options with { Workers = [own] }).UpdateSend(models[i], 1);
            mesh.Workers[i].UpdateWait(models[i], 1);
            foreach (WorkerAddress peer in mesh.Options.Workers.Where((_, other) => other != i))
                mesh.Workers[i].AddPeer(peer);
        }

        return mesh;
    }

    /// <inheritdoc cref="VirtualCluster.Connect"/>
    public DpwaConnection Connect(int index, IParameterSet? parameters = null, DpwaOptions? options = null, bool isRestarted = false)
    {
        Workers[index] = Cluster.Connect(index, parameters, options, isRestarted);
        _all.Add(Workers[index]);
        return Workers[index];
    }

    /// <summary>Runs a step of one worker.</summary>
    public UpdateResult Step(int index, float[] model, double loss = 1)
    {
        Workers[index].UpdateSend(model, loss);
        Cluster.Run(Batch);
        return Workers[index].UpdateWait(model, loss);
    }

    /// <summary>Runs a step of all workers at the same time.</summary>
    public UpdateResult[] Step(float[][] models)
    {
        for (int i = 0; i < models.Length; i++)
            Workers[i].UpdateSend(models[i], 1);
        Cluster.Run(Batch);
        return [.. models.Select((model, i) => Workers[i].UpdateWait(model, 1))];
    }

    /// <summary>Makes a blocking call for several workers at the same time. Each begins while the one before waits.</summary>
    public T[] Together<T>(int[] workers, Func<int, T> call)
    {
        var results = new T[workers.Length];
        foreach ((int place, int worker) in workers.Index())
            Cluster.After(TimeSpan.Zero, () => results[place] = call(worker));
        Cluster.Run(TimeSpan.Zero);
        return results;
    }

    /// <summary>Runs the simulation up to the event after which a condition holds, and returns how long that took.</summary>
    public TimeSpan RunUntil(Func<bool> condition)
    {
        TimeSpan start = Cluster.Now;
        while (!condition())
            Assert.True(Cluster.RunNext(), "the simulation has no more events");
        return Cluster.Now - start;
    }

    /// <summary>Checks that no reader holds a snapshot of a running worker, once the last messages have arrived.</summary>
    public void AssertNothingIsLeased()
    {
        Cluster.Run(Batch);
        Assert.DoesNotContain(Workers.Where((_, i) => Cluster.Host(i) is { IsDown: false }), Inside.HoldsLeases);
    }

    /// <summary>The meter of the process would otherwise keep the workers, and report them to other tests.</summary>
    public void Dispose() => _all.ForEach(connection => connection.Dispose());
}
