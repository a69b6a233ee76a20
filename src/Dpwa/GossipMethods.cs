using System.Collections.Immutable;
using Dpwa.Configuration;

namespace Dpwa;

/// <summary>The built-in gossip methods, which <see cref="DpwaOptions.Method"/> selects by name.</summary>
internal static class GossipMethods
{
    internal const string Auto = "auto";
    internal const string AdPsgd = "ad-psgd";
    internal const string Sparse = "sparse";
    internal const string GoSgd = "gosgd";
    internal const string Pull = "dpwa";

    /// <summary>The largest world size for one-way methods, in which each worker is connected to all others.</summary>
    internal const int MaxOneWayWorkers = 64;

    /// <summary>The duration of a swap, in training steps, beyond which sparse gossip learns more than AD-PSGD.</summary>
    internal const double MaxStepsPerSwap = 2;

    /// <summary>The size in bytes from which even one machine uses sparse gossip. AD-PSGD needs several copies of the model.</summary>
    private const long LargeModel = 50_000_000;

    /// <summary>The names of the methods.</summary>
    /// <remarks>
    /// <list type="bullet">
    /// <item><c>auto</c>, the default, means <c>sparse</c>. It means <c>ad-psgd</c> for a model below 50 MB whose workers are all on
    /// one machine, and with settings that sparse gossip cannot follow.</item>
    /// <item><c>ad-psgd</c>: two workers swap their models and move to the mean (AD-PSGD, arXiv 1710.06952).</item>
    /// <item><c>sparse</c>: each worker publishes the few weights that it has moved most. It is made for slow links and large
    /// models.</item>
    /// <item><c>gosgd</c>: a worker pushes its model to a peer, with half of its push-sum weight (GoSGD, arXiv 1611.09726).</item>
    /// <item><c>dpwa</c>: a worker pulls a peer's model and waits for it, as in the original library (arXiv 1611.04581).</item>
    /// </list>
    /// </remarks>
    public static ImmutableArray<string> Names { get; } = [Auto, AdPsgd, Sparse, GoSgd, Pull];

    /// <summary>
    /// Returns the default options of a method, without any workers. Use a <c>with</c> expression to add workers or change
    /// settings.
    /// </summary>
    /// <exception cref="ArgumentException">No method has this name.</exception>
    public static DpwaOptions Options(string method)
    {
        if (Names.Contains(method))
            return new DpwaOptions { Method = method };
        throw new ArgumentException($"Unknown method '{method}'. The available methods are {string.Join(", ", Names)}.", nameof(method));
    }

    /// <summary>Returns the method that the options name, or the one that <c>auto</c> means for them.</summary>
    /// <remarks>
    /// AD-PSGD learns a little more on a very fast link, but it can be worse than one machine on ordinary Ethernet. Sparse gossip
    /// learns about the same on both. The measurements are in <c>docs/concepts/results.md</c>. Only the settings count, so that
    /// workers with the same settings have the same method without asking each other.
    /// </remarks>
    internal static string Resolve(DpwaOptions options, long modelBytes)
    {
        if (options.Method != Auto)
            return options.Method;
        if (!MayUseSparse(options))
            return AdPsgd;
        return modelBytes < LargeModel && IsOnOneMachine(options) ? AdPsgd : Sparse;
    }

    /// <summary>Returns true if sparse gossip can follow these settings; otherwise, false.</summary>
    internal static bool MayUseSparse(DpwaOptions options) => !OneWayConflicts(options, Sparse).Any();

    /// <summary>Returns the settings that the method cannot follow: the key to change, and the reason.</summary>
    internal static IEnumerable<(string Key, string Message)> Conflicts(DpwaOptions options)
    {
        string? factor = options switch
        {
            { Interpolation: not "constant" } => "interpolation",
            { ConstantValue: not 0.5 } => "constant",
            { DivergenceThreshold: not 0 } => "divergence_threshold",
            _ => null,
        };
        if (factor is not null && options.Method != Pull)
        {
            yield return (factor, $"{factor} applies only to the method dpwa; remove it from the configuration, "
                + "or set 'method: dpwa' there and do not override it with --method or an argument");
        }

        if (options is { CustomMethod: not null, Method: not Auto })
            yield return ("method", $"a custom method cannot be combined with 'method: {options.Method}'; remove one of them");
        if (options.CustomMethod is null && options.Method is not (Sparse or GoSgd))
            yield break;
        foreach ((string, string) conflict in OneWayConflicts(options, options.CustomMethod is null ? options.Method : null))
            yield return conflict;
    }

    /// <summary>Returns the settings that a one-way method cannot follow. With any of them, <c>auto</c> stays with AD-PSGD.</summary>
    private static IEnumerable<(string Key, string Message)> OneWayConflicts(DpwaOptions options, string? method)
    {
        string subject = method is null ? "a custom method" : $"the method {method}";
        if (options.Transport == TransportChoice.SharedMemory)
            yield return ("transport", $"{subject} does not support shared_memory; use 'transport: auto'");
        if (method == Sparse && options.Rule is not null)
            yield return ("method", "the method sparse sends to all peers, so it cannot follow a custom rule; remove one of them");
        int discovered = options.Discovery?.Gossip ?? options.Discovery?.Workers ?? 0;
        if (Math.Max(options.Workers.Count, discovered) > MaxOneWayWorkers)
            yield return ("method", $"{subject} supports at most {MaxOneWayWorkers} workers; use 'method: ad-psgd'");
    }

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
