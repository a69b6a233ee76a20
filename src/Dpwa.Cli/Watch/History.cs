namespace Dpwa.Cli.Watch;

/// <summary>Keeps the last updates, and draws their values as curves in lines of text.</summary>
internal sealed class History
{
    // The number of updates that are kept, which is also the longest curve.
    private const int Rounds = 200;
    private const string Blocks = "▁▂▃▄▅▆▇█";

    private readonly List<ClusterView> _views = [];

    public void Add(ClusterView view)
    {
        if (_views.Count == Rounds) _views.RemoveAt(0);
        // Drop large data that no curve needs. The consensus distance is already computed.
        _views.Add(view with { Workers = [.. view.Workers.Select(Small)] });

        static WorkerView Small(WorkerView worker) => worker with
        {
            News = [],
            Status = worker.Status is { } status ? WithoutLists(status) : null,
        };

        static WorkerStatus WithoutLists(WorkerStatus status) =>
            status with { Sketch = [], Exchanges = [], Peers = [], DuplicateNames = [], Decisions = new() };
    }

    /// <summary>Draws a value of the cluster. Rates start at zero, other values have a logarithmic scale.</summary>
    public string Draw(Func<ClusterView, double?> value, int width, bool isRate) => Draw([_views.Select(value)], width, isRate)[0];

    /// <summary>Draws a value of some workers with the same scale, so that they can be compared.</summary>
    public string[] Draw(Func<WorkerView, double?> value, IEnumerable<int> workers, int width, bool isRate)
    {
        return Draw([.. workers.Select(i => _views.Select(view => Of(view.Workers[i])))], width, isRate);

        double? Of(WorkerView worker) => worker.State is WatchState.Running ? value(worker) : null;
    }

    private static string[] Draw(IEnumerable<double?>[] rows, int width, bool isRate)
    {
        // With a logarithmic scale, small values remain visible beside large ones.
        double?[][] all = [.. rows.Select(row => row.TakeLast(width).Select(value => isRate ? value : Log(value)).ToArray())];
        double[] known = [.. all.SelectMany(row => row).OfType<double>().Where(double.IsFinite)];
        if (known.Length == 0) return [.. all.Select(_ => "")];
        double least = isRate ? 0 : known.Min();
        double most = known.Max();
        return [.. all.Select(row => string.Concat(row.Select(Block)).PadLeft(width))];

        static double? Log(double? value) => value > 0 ? Math.Log(value.Value) : null;

        char Block(double? value)
        {
            if (value is not { } number || !double.IsFinite(number)) return ' ';
            // A constant value is a line in the middle.
            double height = most > least ? (number - least) / (most - least) : 0.4;
            return Blocks[(int)Math.Clamp(height * Blocks.Length, 0, Blocks.Length - 1)];
        }
    }
}
