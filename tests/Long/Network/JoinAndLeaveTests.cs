using Dpwa.Cli.Tests.Support;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Real processes that join, leave or pause: the others continue to train, and average with those that return.
/// </summary>
public class JoinAndLeaveTests
{
    // Failures after a peer's process has ended: its connection closes, and new ones are refused.
    private static readonly string[] Gone = ["Closed", "Broken", "Unreachable"];

    [Fact]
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

    [Fact]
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
}
