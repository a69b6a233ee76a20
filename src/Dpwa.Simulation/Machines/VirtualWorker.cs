using Dpwa.Hosting;
using Dpwa.Transport.Rpc;

namespace Dpwa.Simulation.Machines;

/// <summary>
/// A virtual worker with its model. It is a <see cref="DpwaConnection"/> without status and metrics, so that ten thousand fit into memory.
/// </summary>
internal sealed class VirtualWorker
{
    public VirtualWorker(RpcEndpoint endpoint, DataShard shard, VirtualHost host, VirtualModel model)
    {
        var waiter = new VirtualWaiter(host);
        Worker = new(endpoint, new() { Shard = shard }, waiter);
        Host = host;
        Model = model;
        Worker.Bind(model, memory: null);
        Steps = new TrainerWiring(Worker).CreateSteps();
        Wait = waiter.WaitAsync;
        host.Accept = endpoint.Connections.AcceptedAsync;
        Worker.Begin();
    }

    public VirtualHost Host { get; }

    public VirtualModel Model { get; }

    public WorkerParts Worker { get; }

    /// <summary>The calls of the training loop.</summary>
    public StepCoordinator Steps { get; }

    /// <summary>Lets the training loop wait in virtual time.</summary>
    public WaitUntil Wait { get; }
}
