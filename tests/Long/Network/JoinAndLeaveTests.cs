using Dpwa.Cli.Tests.Support;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Real processes that join, leave or pause: the others continue to train, and average with those that return.
/// </summary>
public class JoinAndLeaveTests
{
    // Failures after a peer's process has ended: its connection closes, and new ones are refused.
    private static readonly string[] Gone = ["Closed", "Broken", "Unreachable"];

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Workers_train_on_without_one_that_is_late_or_killed_and_average_with_it_once_it_runs()
    {
        TestLimits.NeedsLinux();
        await using var cluster = new Cluster(3);
        (Listener? one, Listener? two) = (cluster.Listen("w1"), cluster.Listen("w2"));
        cluster.Start("w1", "w2");
        await cluster.AverageAsync("w1", "w2");
        await Task.WhenAll(one.FailedAsync("w3", "Unreachable"), two.FailedAsync("w3", "Unreachable"));

        cluster.Start("w3");
        await cluster.AverageAsync("w1", "w2", "w3");
        (one, two) = (cluster.Listen("w1"), cluster.Listen("w2"));
        await cluster.SignalAsync("w3", "KILL");

        Assert.Equal(128 + 9, await cluster.ExitAsync("w3"));
        await Task.WhenAll(one.FailedAsync("w3", Gone), two.FailedAsync("w3", Gone));
        await Task.WhenAll(one.AveragedWithAsync("w2"), two.AveragedWithAsync("w1"));
        cluster.Start("w3");
        await cluster.AverageAsync("w1", "w2", "w3");
        Assert.Equal((1, 1, 2), (cluster.Starts("w1"), cluster.Starts("w2"), cluster.Starts("w3")));
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_worker_that_shut_down_is_no_longer_contacted()
    {
        TestLimits.NeedsLinux();
        await using var cluster = new Cluster(3);
        await cluster.MeetAsync();
        (Listener? one, Listener? two) = (cluster.Listen("w1"), cluster.Listen("w2"));

        await cluster.SignalAsync("w3", "TERM");

        Assert.Equal(0, await cluster.ExitAsync("w3"));
        await Task.WhenAll(one.GoodbyeAsync("w3"), two.GoodbyeAsync("w3"));

        Assert.DoesNotContain(await AfterTheGoodbyesAsync(one), step => step.Peer == "w3");

        await cluster.SignalAsync("w2", "TERM");

        Assert.Equal(0, await cluster.ExitAsync("w2"));
        await one.GoodbyeAsync("w2");
        Assert.All(await AfterTheGoodbyesAsync(one), step => Assert.Equal(("NoPeer", "-"), step));
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_suspended_worker_costs_its_peers_one_timeout_and_rejoins_when_resumed()
    {
        TestLimits.NeedsLinux();
        await using var cluster = new Cluster(3, timeoutMilliseconds: 500);
        await cluster.MeetAsync();
        (Listener? one, Listener? two) = (cluster.Listen("w1"), cluster.Listen("w2"));

        await cluster.SignalAsync("w3", "STOP");

        await Task.WhenAll(one.WithoutAsync("w3"), two.WithoutAsync("w3"));
        await Task.WhenAll(one.AveragedWithAsync("w2"), two.AveragedWithAsync("w1"));

        Assert.All(["w1", "w2"], name => Assert.NotEqual(0, cluster.TimeOutsOf(name)));
        await cluster.SignalAsync("w3", "CONT");

        await cluster.AverageAsync("w1", "w2", "w3");
        Assert.Equal((1, 1, 1), (cluster.Starts("w1"), cluster.Starts("w2"), cluster.Starts("w3")));
    }

    // A goodbye arrives on each connection. The step in which the first one arrives may have sent its request before.
    // The next step may send a request too: if a request of the peer was in flight on the other connection, it arrives
    // between the two goodbyes and looks as if the peer had returned.
    private static async Task<IEnumerable<(string Outcome, string Peer)>> AfterTheGoodbyesAsync(Listener worker) =>
        (await worker.StepsAsync(22)).Skip(2);
}
