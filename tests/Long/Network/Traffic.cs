using System.Globalization;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Reads from /proc how much data is in flight on the connections of a process, in any network namespace. Linux only.
/// </summary>
internal static class Traffic
{
    private const string Established = "01";

    /// <summary>
    /// Waits until a connection that was accepted at this port has at least this many bytes sent but not acknowledged.
    /// A message is then in the middle of its transfer.
    /// </summary>
    public static Task LeavingAsync(int process, int port, long bytes) =>
        UntilAsync(process, line => IsOf(line[1], port) && Hex(line[4].Split(':')[0]) >= bytes);

    /// <summary>
    /// Returns true if a connection to this port has received data that the process has not read; otherwise, false. If
    /// the process is suspended, it is in the middle of a message.
    /// </summary>
    public static bool IsStuck(int process, int port) =>
        Connections(process).Any(line => IsOf(line[2], port) && Hex(line[4].Split(':')[1]) > 0);

    /// <summary>Whether a connection that was accepted at this port is open on both sides.</summary>
    public static bool IsOpen(int process, int port) => Connections(process).Any(line => IsOf(line[1], port));

    /// <summary>Polls, because no event tells: often enough to see a transfer that takes a few milliseconds.</summary>
    private static async Task UntilAsync(int process, Func<string[], bool> wanted)
    {
        using var again = new PeriodicTimer(TimeSpan.FromMilliseconds(1));
        while (!Connections(process).Any(wanted)) await again.WaitForNextTickAsync(TestContext.Current.CancellationToken);
    }

    private static IEnumerable<string[]> Connections(int process) =>
        File.ReadLines($"/proc/{process}/net/tcp")
            .Skip(1)
            .Select(line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries))
            .Where(words => words[3] == Established);

    private static bool IsOf(string endPoint, int port) => Hex(endPoint.Split(':')[1]) == port;

    private static long Hex(string digits) => long.Parse(digits, NumberStyles.HexNumber, CultureInfo.InvariantCulture);
}
