using Dpwa.Cli.Tests.Support;
using Dpwa.Monitoring;

namespace Dpwa.Long.Tests.Network;

/// <summary>Follows the output of one worker. Each wait continues after the line that ended the previous one.</summary>
internal sealed class Listener(Lines<string> output)
{
    private int _next = output.All.Count;

    /// <summary>Waits for a step in which the worker averaged with this peer.</summary>
    public Task AveragedWithAsync(string peer) => HearAsync(line => line.Contains($" Averaged {peer} "));

    /// <summary>
    /// Waits for a step in which this peer is in quarantine for one of these reasons. The log will not do: if only the peer has asked
    /// since an earlier failure, such as one before it had started, the log does not repeat that it is away.
    /// </summary>
    public Task FailedAsync(string peer, params string[] kinds) =>
        HearAsync(line => kinds.Any(kind => line.Contains($" without {peer} ({kind})", StringComparison.Ordinal)));

    /// <summary>Waits for a step in which this peer is in quarantine after a failure.</summary>
    public Task WithoutAsync(string peer) => HearAsync(line => line.Contains($" without {peer}"));

    /// <summary>Returns true if a line logs a failed exchange with this peer, of this kind if one is given.</summary>
    public static bool IsFailure(string line, string peer, FailureKind? kind = null) =>
        IsEvent(line, nameof(LogMessages.PeerFailed), kind is null ? $"Peer={peer}" : $"Peer={peer} Kind={kind}");

    /// <summary>Returns the outcomes and peers of the next steps.</summary>
    public async Task<IReadOnlyList<(string Outcome, string Peer)>> StepsAsync(int count)
    {
        var steps = new List<(string, string)>();
        while (steps.Count < count)
        {
            string[] words = (await HearAsync(line => line.StartsWith("step ", StringComparison.Ordinal))).Split(' ');
            steps.Add((words[2], words[3]));
        }

        return steps;
    }

    /// <summary>Returns the next line that matches.</summary>
    public async Task<string> HearAsync(Func<string, bool> wanted)
    {
        int at = await output.IndexAsync(wanted, _next);
        _next = at + 1;
        return output.All[at];
    }

    private static bool IsEvent(string line, string eventName, string values) =>
        line.StartsWith($"log {eventName} {values} ", StringComparison.Ordinal);
}
