using System.Globalization;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Two workers, of which w2 is killed (kill -9) in the middle of a transfer and restarted, again and again. w1 must
/// continue to train with whole parameters, must not keep any memory leased to dead processes, and must exchange with
/// each new process. Set <c>DPWA_KILL_CYCLES</c> to run more cycles.
/// </summary>
public class KillTests
{
    // 32 MB, which take about 20 ms on a local connection.
    private const int Parameters = 8_000_000;
    private const int Timeout = 5_000;

    // With this method, a model crosses in one direction only: to the worker that has connected.
    private const string OneWay = "tcp\nmethod: dpwa";

    private static int Cycles => int.Parse(Environment.GetEnvironmentVariable("DPWA_KILL_CYCLES") ?? "3", CultureInfo.InvariantCulture);

    [Fact]
    public Task A_worker_survives_a_peer_killed_while_sending() => KillAsync("sending over TCP", OneWay, async (cluster, one) =>
        {
            await Traffic.LeavingAsync(cluster.ProcessOf("w2"), cluster.PortOf("w2"), 1_000_000);
            await cluster.SignalAsync("w2", "KILL");

            // If w2 was not in the middle, its kernel had already taken the rest of the message, which arrived.
            return await WasInTheMiddleAsync(one);
        });

    [Fact]
    public Task A_worker_survives_a_peer_killed_while_receiving() => KillAsync("receiving over TCP", OneWay, async (cluster, one) =>
    {
        await Traffic.LeavingAsync(cluster.ProcessOf("w1"), cluster.PortOf("w1"), 1_000_000);
        await cluster.SignalAsync("w2", "STOP");
        bool isInTheMiddle = Traffic.IsStuck(cluster.ProcessOf("w2"), cluster.PortOf("w1"));
        await cluster.SignalAsync("w2", "KILL");
        return isInTheMiddle;
    });

    /// <summary>An exchange takes a few milliseconds, and the next one follows at once, so one of some kills hits the middle.</summary>
    [Theory]
    [InlineData("tcp")]
    [InlineData("shared_memory")]
    public Task A_worker_survives_a_peer_killed_during_a_swap(string transport) =>
        KillAsync($"swapping, {transport}", $"{transport}\nmethod: ad-psgd", async (cluster, one) =>
        {
            await cluster.SignalAsync("w2", "KILL");
            return await WasInTheMiddleAsync(one);
        });

    /// <summary>
    /// Repeats <paramref name="kill"/> until it has hit the middle of a transfer often enough. It returns true for a
    /// hit.
    /// </summary>
    private static async Task KillAsync(string what, string transport, Func<Cluster, Listener, Task<bool>> kill)
    {
        TestLimits.NeedsLinux();
        await using var cluster = new Cluster(
            2, Timeout, $"transport: {transport}", arguments: ["mix", $"{Parameters}", "5"]);
        await cluster.MeetAsync();
        (int kills, int hits) = (0, 0);
        for (; hits < Cycles; kills++)
        {
            Listener one = cluster.Listen("w1");
            if (await kill(cluster, one)) hits++;
            await cluster.ExitAsync("w2", cluster.Starts("w2"));
            Assert.All(await one.StepsAsync(3), step => Assert.True(step.Outcome != "TimedOut", $"w1 waited for the dead: {step}"));
            cluster.Start("w2");
            await cluster.AverageAsync("w1", "w2");
        }

        // If each dead process still had a lease on a snapshot, w1 could not publish any more.
        string before = Skipped(cluster);
        await cluster.Listen("w1").StepsAsync(10);
        Assert.Equal(before, Skipped(cluster));
        Assert.Equal(1, cluster.Starts("w1"));
        Promises.AreKept(cluster, TimeSpan.FromMilliseconds(10 * Timeout));
        TestContext.Current.TestOutputHelper?.WriteLine(
            $"kills: {what}: {kills} killed, {hits} in the middle of a transfer, {kills} survived");
    }

    /// <summary>
    /// Returns whether w1 says that w2 has failed in the middle. If only w2 has asked since its last death, the log does not repeat it.
    /// </summary>
    private static async Task<bool> WasInTheMiddleAsync(Listener one) =>
        (await one.HearAsync(line =>
            Listener.IsFailure(line, "w2")
            || line.Contains(" without w2 ", StringComparison.Ordinal)))
            .Contains("in the middle of an exchange", StringComparison.Ordinal);

    private static string Skipped(Cluster cluster)
    {
        string[] words = cluster.OutputOf("w1").Last(line => line.StartsWith("step ", StringComparison.Ordinal)).Split(' ');
        return words[Array.IndexOf(words, "skipped") + 1];
    }
}
