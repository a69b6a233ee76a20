using System.Diagnostics;
using System.Globalization;

namespace Dpwa.TestWorker;

/// <summary>
/// Collects the values that a worker prints once a second. It prints them in the first step after each full second, so
/// that the lines of several workers can be compared.
/// </summary>
internal sealed class Tally
{
    private readonly List<double> _exchanges = [];
    private long _start;
    private double _held;
    private double _worst;
    private int _failed;
    private long _second = Second();

    /// <summary>true if a new second has begun since the last line; otherwise, false.</summary>
    public bool IsDue => Second() != _second;

    public void Begin() => (_start, _held) = (Stopwatch.GetTimestamp(), 0);

    public void Pause() => _held = Stopwatch.GetElapsedTime(_start).TotalMilliseconds;

    public void Resume() => _start = Stopwatch.GetTimestamp();

    public void End(in UpdateResult result)
    {
        _held += Stopwatch.GetElapsedTime(_start).TotalMilliseconds;
        _worst = Math.Max(_worst, _held);
        if (result.Outcome != UpdateOutcome.Averaged)
        {
            _failed += result.Outcome.IsFailure() ? 1 : 0;
            return;
        }

        _exchanges.Add(_held);
    }

    /// <summary>
    /// Returns the line for the past second: how many steps averaged and how many did not, the milliseconds in the two
    /// calls (the median for steps that averaged, and the maximum), and the resources of the process.
    /// </summary>
    public string Line(float lowest, float highest)
    {
        _exchanges.Sort();
        double median = _exchanges.Count > 0 ? _exchanges[_exchanges.Count / 2] : 0;
        string line = string.Create(
            CultureInfo.InvariantCulture,
            $"at {_second = Second()} from {lowest:R} to {highest:R} averaged {_exchanges.Count} failed {_failed} median_ms {median:0.###} "
                + $"worst_ms {_worst:0.###} rss_kb {Status("RssAnon:")} heap_kb {GC.GetTotalMemory(false) / 1024} threads "
                + $"{Status("Threads:")}"
        );
        _exchanges.Clear();
        (_worst, _failed) = (0, 0);
        return line;
    }

    private static long Second() => DateTimeOffset.UtcNow.ToUnixTimeSeconds();

    private static string Status(string key) =>
        File.ReadLines("/proc/self/status")
            .First(line => line.StartsWith(key, StringComparison.Ordinal))
            .Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)[1];
}
