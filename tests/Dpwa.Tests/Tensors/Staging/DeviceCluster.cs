using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Tensors.Staging;

/// <summary>Workers with models on a device, whose steps add noise.</summary>
internal sealed class DeviceCluster(
    int workers, ParameterLayout layout, VirtualNetworkSettings? network = null, DpwaOptions? options = null, bool queues = false)
    : Fleet<DeviceWorker>(workers, options, network)
{
    public override void Dispose()
    {
        foreach (DeviceWorker worker in Workers)
            worker.IsTraining = false;
        Cluster.Run(2 * StepTime);
        base.Dispose();
    }

    protected override DeviceWorker CreateWorker(int index) =>
        queues ? new QueuedWorker(layout, index, Cluster) : new DeviceWorker(layout, index);
}
