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
    /// <summary>The time until progress is first logged. Each later interval is longer by the same amount, up to a minute.</summary>
    private static readonly TimeSpan ReportAfter = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan MaxPause = TimeSpan.FromMinutes(1);

    private readonly Lock _lock = new();
    private readonly TimeSpan _began = context.Now;
    private TimeSpan _due = context.Now + ReportAfter;
    private TimeSpan _pause = ReportAfter;
    private string _source = source;
    private double _share;

    public void AddSource(string peer)
    {
        lock (_lock)
            _source += $", {peer}";
    }

    public void Add(double bytes)
    {
        lock (_lock)
        {
            _share += bytes / total;
            if (context.Now < _due || _share >= 1)
                return;
            _pause += _pause < MaxPause ? ReportAfter : TimeSpan.Zero;
            _due = context.Now + _pause;
            double left = (context.Now - _began).TotalSeconds * (1 - _share) / _share;
            context.Log.Downloading(_source, reason, Math.Floor(100 * _share), total / 1e6, Math.Ceiling(left));
        }
    }
}
