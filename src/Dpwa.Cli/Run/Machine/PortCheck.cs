using Dpwa.Rpc;
using Dpwa.Runtime;

namespace Dpwa.Cli.Run.Machine;

/// <summary>Tests whether workers of this machine can listen on their ports, by opening and closing them.</summary>
internal sealed class PortCheck(IHost host, DpwaOptions options)
{
    /// <summary>
    /// Returns one sentence for each worker that cannot listen, with its line in the configuration. An unknown host name is
    /// not a problem, because the worker waits until it is known.
    /// </summary>
    public IReadOnlyList<string> FindProblems(IEnumerable<WorkerAddress> nodes)
    {
        // All listen at the same time, because two workers may have the same port under different names of this machine.
        var listeners = new List<(IDisposable Listener, WorkerAddress Node)>();
        try
        {
            return [.. nodes.Select(node => FindProblem(node, listeners)).OfType<string>()];
        }
        finally
        {
            listeners.ForEach(open => open.Listener.Dispose());
        }
    }

    private string? FindProblem(WorkerAddress node, List<(IDisposable Listener, WorkerAddress Node)> listeners)
    {
        try
        {
            listeners.Add((WorkerListener.Try(host, node, options), node));
            return null;
        }
        catch (DpwaBindException e)
        {
            if (WorkerListener.MayPass(node, e)) return null;
            WorkerAddress? other = listeners.Find(open => open.Node.Port == node.Port).Node;
            return other is null ? e.Message : $"{node.Source}: worker '{node.Name}' has the same address and port as '{other.Name}'.";
        }
    }
}
