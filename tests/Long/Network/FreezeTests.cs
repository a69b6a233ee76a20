using Dpwa.Cli.Tests.Support;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// A worker that is suspended (SIGSTOP) in the middle of a transfer. Its connections stay open, but nothing more
/// arrives. Its peer times out, and exchanges with it again once it continues.
/// </summary>
public class FreezeTests
{
    // Three times as many bytes as the system's buffers may hold, so that a transfer has a middle.
    private const int Parameters = 24_000_000;
    private const int Timeout = 500;

    [Fact]
    public async Task A_peer_that_freezes_while_sending_times_out()
    {
        TestLimits.NeedsLinux();
        await using Cluster cluster = Mixers();
        await cluster.MeetAsync();
        Listener one = cluster.Listen("w1");

        // If w2 was not in the middle, its kernel had already taken the rest of the message. That arrived, and the next
        // request timed out.
        await StopAsync(cluster, one, "w2", async () =>
            (await one.HearAsync(
                line => Listener.IsFailure(line, "w2", FailureKind.TimedOut))).Contains(
                "did not finish the transfer", StringComparison.Ordinal));

        await GoOnAsync(cluster, one);
    }

    [Fact]
    public async Task A_peer_that_freezes_while_receiving_is_disconnected()
    {
        TestLimits.NeedsLinux();
        await using Cluster cluster = Mixers();
        await cluster.MeetAsync();
        Listener one = cluster.Listen("w1");

        await StopAsync(cluster, one, "w1", async () =>
            Traffic.IsStuck(cluster.ProcessOf("w2"), cluster.PortOf("w1")) && await HangsUpAsync(cluster, one));

        await GoOnAsync(cluster, one);
    }

    /// <summary>
    /// Returns true if w1 closes the connection; otherwise, false, because the kernel had already taken the rest of the
    /// message. w1 closes it after two timeouts without progress, and four exchanges take longer: each takes one timeout, with a
    /// back-off in between.
    /// </summary>
    private static async Task<bool> HangsUpAsync(Cluster cluster, Listener one)
    {
        for (int timedOut = 0; timedOut < 4; timedOut++)
            await one.HearAsync(line => line.Contains(" TimedOut w2 ", StringComparison.Ordinal));
        return !Traffic.IsOpen(cluster.ProcessOf("w1"), cluster.PortOf("w1"));
    }

    // With this method, a model crosses in one direction only: to the worker that has connected.
    private static Cluster Mixers() => new(2, Timeout, "transport: tcp\nmethod: dpwa", arguments: ["mix", $"{Parameters}", "5"]);

    /// <summary>Suspends w2 while <paramref name="sender"/> sends, until this hits the middle of a message.</summary>
    private static async Task StopAsync(Cluster cluster, Listener one, string sender, Func<Task<bool>> wasInTheMiddle)
    {
        do
        {
            await cluster.SignalAsync("w2", "CONT");

            // The log reports another failure only after a success.
            await one.AveragedWithAsync("w2");
            await Traffic.LeavingAsync(cluster.ProcessOf(sender), cluster.PortOf(sender), 1_000_000);
            await cluster.SignalAsync("w2", "STOP");
        }
        while (!await wasInTheMiddle());
    }

    private static async Task GoOnAsync(Cluster cluster, Listener one)
    {
        await one.StepsAsync(3);
        await cluster.SignalAsync("w2", "CONT");
        await cluster.AverageAsync("w1", "w2");
        Promises.AreKept(cluster, TimeSpan.FromMilliseconds(10 * Timeout), frozen: "w2");
    }
}
