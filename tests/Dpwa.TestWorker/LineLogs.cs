using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.TestWorker;

/// <summary>
/// Prints each log message of the library as a line between those of the steps, so that one stream has everything in
/// order.
/// </summary>
internal sealed class LineLogs : SingleLogger
{
    /// <summary>Prints a line and flushes the output.</summary>
    public static void Say(string line)
    {
        Console.Out.WriteLine(line);
        Console.Out.Flush();
    }

    /// <summary>Returns the peers in quarantine and their last failures, as the end of a step's line.</summary>
    public static string Away(DpwaConnection worker) =>
        string.Concat(
            worker.Peers.Where(peer => peer.State == PeerState.BackingOff).Select(peer => $" without {peer.Name} ({peer.LastFailure})"));

    public override void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        // The mixers start from different values by design.
        if (eventId.Name is nameof(LogMessages.DifferentInitialWeights))
            return;

        // Tests match the event and its one-word values, as in "log PeerFailed Peer=w2 Kind=TimedOut | ...".
        IEnumerable<string> values = ((IEnumerable<KeyValuePair<string, object?>>)state!)
            .Where(pair => pair.Key != "{OriginalFormat}")
            .Select(pair => $"{pair.Key}={pair.Value}")
            .Where(value => !value.Any(char.IsWhiteSpace));
        string text = $"{formatter(state, exception)}{(exception is null ? "" : $" {exception.GetType().Name}")}";
        Say($"log {eventId.Name} {string.Join(' ', values)} | {text}");
    }
}
