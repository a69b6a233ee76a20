using Dpwa.Execution;
using Dpwa.Monitoring;

namespace Dpwa.StateTransfer;

/// <summary>Logs the progress of a long download, to which several threads may add.</summary>
/// <param name="context">This worker.</param>
/// <param name="source">The peers.</param>
/// <param name="reason">The reason, such as "to join the run".</param>
/// <param name="total">The size in bytes.</param>
internal sealed class TransferProgress(WorkerContext context, string source, string reason, double total)
{
    private readonly Lock _lock = new();
    private readonly ProgressPace _pace = new(context.Now, share: 0);
    private readonly List<string> _sources = [source];
    private double _share;

    public void AddSource(string peer)
    {
        lock (_lock)
        {
            if (!_sources.Contains(peer))
                _sources.Add(peer);
        }
    }

    public void Add(double bytes)
    {
        lock (_lock)
        {
            _share += bytes / total;
            if (_pace.SecondsLeftIfDue(_share, context.Now) is { } left)
                context.Log.Downloading(string.Join(", ", _sources), reason, Math.Floor(100 * _share), total / 1e6, left);
        }
    }
}
