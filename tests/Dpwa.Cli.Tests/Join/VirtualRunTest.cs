using Dpwa.Ranks;
using Dpwa.Relays;
using Dpwa.Relays.Service;
using Dpwa.Simulation.Machines;

namespace Dpwa.Cli.Tests.Join;

/// <summary>Tests of machines that share the two ranks of a run, on a virtual clock and network.</summary>
public abstract class VirtualRunTest
{
    private protected const int Server = 0;

    private protected static readonly DpwaOptions Options = new() { Cluster = "training", Discovery = new() { Gossip = 2 } };
    private protected static readonly WorkerAddress[] Addresses =
        [.. Enumerable.Range(0, 5).Select(i => new WorkerAddress($"m{i}", "host", 1 + i))];
    private protected static readonly TimeSpan AWhile = 3 * Admission.LeaseTime;

    private protected VirtualCluster Cluster { get; } = new(new() { Workers = Addresses }, seed: 1);

    private protected VirtualMachine Machine(int index, string run = "") =>
        new(Cluster.Host(index) ?? Cluster.StartHost(index), Options with { Run = run }, Addresses[Server] with { Name = "" });

    private protected RelayHost StartRelay(RelayFolder? folder = null, Func<Relay, ValueTask>? load = null, int maxConnections = 100)
    {
        VirtualHost host = Cluster.StartHost(Server);
        var relay = new RelayHost(run => Options with { Run = run }, host)
        {
            Folder = folder,
            LoadModel = load,
            MaxConnections = maxConnections,
        };
        host.Accept = relay.AcceptedAsync;
        return relay;
    }

    private protected RankServer StartRankServer(bool isGathering)
    {
        VirtualHost host = Cluster.StartHost(Server);
        var server = new RankServer(Options, host, isNew: true, isGathering);
        host.Accept = server.Endpoint.Connections.AcceptedAsync;
        return server;
    }

    private protected Task<int> Join(VirtualMachine machine, bool renewalsFail = false) =>
        Start(() => machine.JoinAsync(renewalsFail));

    /// <summary>Starts a task within an event, so that it continues on the thread of the simulation.</summary>
    private protected T Start<T>(Func<T> work)
        where T : Task
    {
        T? task = null;
        Cluster.Events.At(Cluster.Now, EventPhase.Network, () => task = work());
        Cluster.Run(TimeSpan.Zero);
        return task!;
    }

    private protected int RankOf(Task<int> joining)
    {
        while (!joining.IsCompleted)
            Cluster.RunNext();
        return joining.GetAwaiter().GetResult();
    }
}
