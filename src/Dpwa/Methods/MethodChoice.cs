using Dpwa.Configuration;

namespace Dpwa.Methods;

/// <summary>Decides what <c>method: auto</c> means. It reads only the settings, because a measurement would depend on timing.</summary>
/// <remarks>
/// AD-PSGD learns a little more on a very fast link, but it can be worse than one machine on ordinary Ethernet. Sparse gossip
/// learns about the same on both. The measurements are in <c>docs/concepts/results.md</c>.
/// </remarks>
internal static class MethodChoice
{
    /// <summary>The duration of a swap, in training steps, beyond which sparse gossip learns more than AD-PSGD.</summary>
    public const double MaxStepsPerSwap = 2;

    /// <summary>The size in bytes from which even one machine uses sparse gossip. AD-PSGD needs several copies of the model.</summary>
    private const long LargeModel = 50_000_000;

    /// <summary>Returns true if <c>auto</c> means sparse gossip, and false if it means AD-PSGD.</summary>
    public static bool PrefersSparse(DpwaOptions options, long modelBytes)
    {
        if (!MayUseSparse(options))
            return false;
        return modelBytes >= LargeModel || !IsOnOneMachine(options);
    }

    /// <summary>Returns true if sparse gossip can follow these settings; otherwise, false.</summary>
    public static bool MayUseSparse(DpwaOptions options) => !GossipMethods.OneWayConflicts(options, GossipMethods.Sparse).Any();

    private static bool IsOnOneMachine(DpwaOptions options)
    {
        if (options.HasToken || options.MaxUpload is not null || options.Transport == TransportChoice.Tcp)
            return false;

        // Behind a forwarded port, even a loopback address may be a tunnel to another machine.
        IReadOnlyList<WorkerAddress> workers = options.Workers;
        if (workers.Any(worker => worker.ListenPort is { } port && port != worker.Port))
            return false;

        // The hosts of discovered peers are unknown. But a launcher on one machine lets its workers meet in a folder, and listen
        // where no other machine can reach them.
        if (options.Discovery is { } discovery)
            return discovery.Folder is not null && workers.All(worker => HostAndPort.IsLoopback(worker.Listen ?? worker.Host));

        if (workers.All(worker => HostAndPort.IsLoopback(worker.Host)))
            return true;

        // A worker that lists only itself gets its peers from AddPeer, so their hosts are unknown too.
        return workers.Count > 1 && workers.All(worker => string.Equals(worker.Host, workers[0].Host, StringComparison.OrdinalIgnoreCase));
    }
}
