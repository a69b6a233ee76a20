using Dpwa.Cli.Run.Workers;
using Dpwa.Monitoring;

namespace Dpwa.Cli.Run;

/// <summary>
/// Finds the messages on standard error that another worker has printed already, such as a library's warning, so that the console shows
/// them once. The workers' logs keep all lines.
/// </summary>
/// <remarks>An indented line belongs to the message before it. A worker that has printed a stack trace is shown in full.</remarks>
internal sealed class CommonLines
{
    private const int MaxRemembered = 1000;

    /// <summary>For each recent line, the number of times that each worker has printed it.</summary>
    private readonly OrderedDictionary<string, Dictionary<string, int>> _counts = new(StringComparer.Ordinal);

    /// <summary>The workers whose current message has begun with a repeated line.</summary>
    private readonly HashSet<string> _repeating = new(StringComparer.Ordinal);

    /// <summary>The workers that have printed a stack trace.</summary>
    private readonly HashSet<string> _failing = new(StringComparer.Ordinal);

    /// <summary>Returns true if a line only repeats one of another worker; otherwise, false.</summary>
    public bool IsRepeated(WorkerOutput output)
    {
        (string worker, string text, bool isError) = output;
        if (!isError) return false;
        if (BeginsStackTrace(text)) _failing.Add(worker);
        if (_failing.Contains(worker)) return false;

        bool isRepeated = Count(worker, text);
        bool continuesMessage = text.Length == 0 || char.IsWhiteSpace(text[0]);
        if (continuesMessage) return isRepeated && _repeating.Contains(worker);

        if (isRepeated) _repeating.Add(worker);
        else _repeating.Remove(worker);
        return isRepeated;
    }

    /// <summary>Returns true if one of Dpwa's own messages only repeats that of another worker; otherwise, false.</summary>
    public bool IsRepeated(string worker, MessageLine message) => Count(worker, $"{message}");

    private static bool BeginsStackTrace(string text) =>
        text.Contains("Traceback (most recent", StringComparison.Ordinal) || text.StartsWith("Unhandled ", StringComparison.Ordinal);

    /// <summary>Counts a line. Returns true if another worker has printed it at least as often.</summary>
    private bool Count(string worker, string text)
    {
        if (!_counts.TryGetValue(text, out Dictionary<string, int>? counts))
        {
            if (_counts.Count == MaxRemembered) _counts.RemoveAt(0);
            counts = new(StringComparer.Ordinal);
            _counts[text] = counts;
        }

        int own = counts.GetValueOrDefault(worker) + 1;
        counts[worker] = own;
        return counts.Any(other => other.Key != worker && other.Value >= own);
    }
}
