using Dpwa.Hosting;

namespace Dpwa.Cli.Run.Machine;

/// <summary>Tests whether workers of this machine can listen on their ports, by opening and closing them.</summary>
internal sealed class PortCheck(DpwaOptions options)
{
    /// <summary>
    /// Returns one sentence for each worker that cannot listen, with its line in the configuration. An unknown host name is
    /// not a problem, because the worker waits until it is known.
    /// </summary>
    public IReadOnlyList<string> FindProblems(IEnumerable<WorkerAddress> workers)
    {
        // All listen at the same time, because two workers may have the same port under different names of this machine.
        var listeners = new List<(IDisposable Listener, WorkerAddress Endpoint)>();
        try
        {
            return [.. workers.Select(worker => FindProblem(worker, listeners)).OfType<string>()];
        }
        finally
        {
            listeners.ForEach(open => open.Listener.Dispose());
        }
    }

    private string? FindProblem(WorkerAddress worker, List<(IDisposable Listener, WorkerAddress Endpoint)> listeners)
    {
        try
        {
            listeners.Add((WorkerListener.Try(worker, options), worker));
            return null;
        }
        catch (DpwaBindException e)
        {
            if (WorkerListener.IsTransient(worker, e)) return null;
            WorkerAddress? other = listeners.Find(open => open.Endpoint.Port == worker.Port).Endpoint;
            return other is null ? e.Message : $"{worker.Source}: worker '{worker.Name}' has the same address and port as '{other.Name}'.";
        }
    }
}
