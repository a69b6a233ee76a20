namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Network links that are cut (fully or in one direction), slowed down and restored. Each worker has its own network
/// namespace, and the connections are the kernel's real TCP.
/// </summary>
public class LinkFailureTests
{
    private const int Timeout = 500;

    // For events that must happen within the timeout: a busy machine may suspend a thread for half a second.
    private const int LongTimeout = 1_000;
    private static readonly TimeSpan Deadline = TimeSpan.FromMilliseconds(10 * Timeout);

    // A quarantine lasts at most 30 s plus a quarter of that, no matter how long the peer was away. A busy machine may
    // miss one attempt.
    private static readonly TimeSpan Resumption = 2 * (TimeSpan.FromSeconds(37.5) + Deadline);

    // With this method, a model crosses in one direction only: to the worker that has connected.
    private const string OneWay = "method: dpwa";

    // Failures of a peer that is unreachable or receives nothing. No connection is closed in this case.
    private static readonly string[] OutOfReach = ["TimedOut", "ConnectTimedOut", "Unreachable"];

    [Fact]
    public async Task A_worker_that_is_cut_off_trains_on_alone_and_all_exchange_again_once_the_link_is_back()
    {
        await using Machines machines = await Machines.CreateAsync(3);
        await using Cluster cluster = Mixers(machines);
        await cluster.MeetAsync();
        (Listener? one, Listener? two, Listener? three) = (cluster.Listen("w1"), cluster.Listen("w2"), cluster.Listen("w3"));

        await machines.CutAsync("w3");

        await Task.WhenAll(
            one.FailedAsync("w3", OutOfReach),
            two.FailedAsync("w3", OutOfReach),
            three.FailedAsync("w1", OutOfReach),
            three.FailedAsync("w2", OutOfReach));
        await Task.WhenAll(one.AveragedWithAsync("w2"), two.AveragedWithAsync("w1"));
        Assert.All(await three.StepsAsync(10), step => Assert.NotEqual("Averaged", step.Outcome));

        await machines.HealAsync("w3");

        await cluster.AverageAsync("w1", "w2", "w3").WaitAsync(Resumption);
        Promises.AreKept(cluster, Deadline);
    }

    [Fact]
    public async Task Partitioned_halves_keep_training_and_converge_after_reconnecting()
    {
        await using Machines machines = await Machines.CreateAsync(4);
        await using Cluster cluster = Mixers(machines);
        await cluster.MeetAsync();
        (string Left, string Right)[] across = [("w1", "w3"), ("w1", "w4"), ("w2", "w3"), ("w2", "w4")];

        foreach ((string? left, string? right) in across)
            await Task.WhenAll(machines.CutOneWayAsync(left, right), machines.CutOneWayAsync(right, left));

        foreach ((string? left, string? right) in across)
            await Task.WhenAll(cluster.Listen(left).WithoutAsync(right), cluster.Listen(right).WithoutAsync(left));
        await Task.WhenAll(cluster.AverageAsync("w1", "w2"), cluster.AverageAsync("w3", "w4"));

        foreach ((string? left, string? right) in across)
            await Task.WhenAll(machines.HealOneWayAsync(left, right), machines.HealOneWayAsync(right, left));

        await cluster.AverageAsync("w1", "w2", "w3", "w4").WaitAsync(Resumption);
        Promises.AreKept(cluster, Deadline);
        foreach ((string? left, string? right) in across.Concat(across.Select(pair => (pair.Right, pair.Left))))
            Assert.Contains(cluster.OutputOf(left), line =>
                Listener.IsFailure(line, right, FailureKind.TimedOut) || Listener.IsFailure(line, right, FailureKind.ConnectTimedOut));
    }

    /// <summary>
    /// Everything that w1 sends to w3 is lost, including acknowledgements; the opposite direction works. No connection
    /// reports an error, so only timeouts help.
    /// </summary>
    [Fact]
    public async Task A_pair_with_a_one_way_link_times_out_and_the_third_exchanges_with_both()
    {
        await using Machines machines = await Machines.CreateAsync(3);
        await using Cluster cluster = Mixers(machines, timeout: 2 * LongTimeout);
        await cluster.MeetAsync();
        (Listener? one, Listener? two, Listener? three) = (cluster.Listen("w1"), cluster.Listen("w2"), cluster.Listen("w3"));

        await machines.CutOneWayAsync("w1", "w3");

        await Task.WhenAll(one.FailedAsync("w3", OutOfReach), three.FailedAsync("w1", OutOfReach));
        await Task.WhenAll(cluster.AverageAsync("w1", "w2"), cluster.AverageAsync("w2", "w3"));

        await machines.HealOneWayAsync("w1", "w3");

        await cluster.AverageAsync("w1", "w2", "w3").WaitAsync(Resumption);
        Promises.AreKept(cluster, 4 * Deadline);
    }

    /// <summary>
    /// At 8 Mbit/s, 2.4 MB take longer than a timeout of 2 s, but less than the deadline of 5 s. At 3 Mbit/s, they take more than 6 s, so
    /// w1 must report at the deadline that w2 was too slow. Until then, w2 must not close the connection: it sees that
    /// the data moves, although its kernel, which has already buffered a megabyte or more, accepts nothing for several
    /// timeouts.
    /// </summary>
    [Fact]
    public async Task A_slow_link_is_waited_for_as_long_as_the_deadline_allows()
    {
        await using Machines machines = await Machines.CreateAsync(2);
        await machines.SlowDownAsync("w2", "8mbit");
        await using Cluster cluster = Mixers(
            machines,
            parameters: 600_000,
            timeout: 2 * LongTimeout,
            settings: $"exchange_deadline_ms: {Deadline.TotalMilliseconds}\n{OneWay}");
        await cluster.MeetAsync();
        Listener one = cluster.Listen("w1");
        await one.AveragedWithAsync("w2");

        await machines.SlowDownAsync("w2", "3mbit");

        string first = await one.HearAsync(line => Listener.IsFailure(line, "w2"));
        Assert.True(Listener.IsFailure(first, "w2", FailureKind.TimedOut), first);
        Assert.Contains(
            $"w2 at {Machines.AddressOf("w2")}:{cluster.PortOf("w2")} did not finish the transfer within "
                + $"{Deadline.TotalSeconds} s",
            first,
            StringComparison.Ordinal);

        await machines.SpeedUpAsync("w2");

        await cluster.AverageAsync("w1", "w2").WaitAsync(Resumption);
        Promises.AreKept(cluster, Deadline);
    }

    /// <summary>
    /// Transfers 16 MB at 80 Mbit/s, so that w1 has received only a part of them when the link is cut.
    /// </summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_link_failure_mid_transfer_leaves_parameters_intact(bool isOneWay)
    {
        await using Machines machines = await Machines.CreateAsync(2);
        await using Cluster cluster = Mixers(machines, parameters: 4_000_000, settings: OneWay);
        await cluster.MeetAsync();
        await machines.SlowDownAsync("w2", "80mbit");
        Listener one = cluster.Listen("w1");
        await one.AveragedWithAsync("w2");
        await Traffic.LeavingAsync(cluster.ProcessOf("w2"), cluster.PortOf("w2"), 1_000_000);

        await (isOneWay ? machines.CutOneWayAsync("w2", "w1") : machines.CutAsync("w2"));

        await one.HearAsync(line =>
            Listener.IsFailure(line, "w2", FailureKind.TimedOut)
            && line.Contains("did not finish the transfer within", StringComparison.Ordinal));
        Assert.All(await one.StepsAsync(5), step => Assert.NotEqual("Averaged", step.Outcome));

        await (isOneWay ? machines.HealOneWayAsync("w2", "w1") : machines.HealAsync("w2"));

        await cluster.AverageAsync("w1", "w2").WaitAsync(Resumption);
        Promises.AreKept(cluster, Deadline);
    }

    /// <summary>
    /// Half-open connections: the lost machine tells nobody, and returns with the same address but without any state.
    /// </summary>
    [Fact]
    public async Task A_silently_lost_machine_times_out_and_rejoins_after_a_restart()
    {
        await using Machines machines = await Machines.CreateAsync(3);
        await using Cluster cluster = Mixers(machines);
        await cluster.MeetAsync();
        (Listener? one, Listener? two) = (cluster.Listen("w1"), cluster.Listen("w2"));

        await machines.LoseAsync("w3");

        Assert.Equal(128 + 9, await cluster.ExitAsync("w3"));
        await Task.WhenAll(one.FailedAsync("w3", OutOfReach), two.FailedAsync("w3", OutOfReach));
        await Task.WhenAll(one.AveragedWithAsync("w2"), two.AveragedWithAsync("w1"));

        await machines.AddAsync("w3");
        cluster.Start("w3");

        await cluster.AverageAsync("w1", "w2", "w3").WaitAsync(Resumption);
        Promises.AreKept(cluster, Deadline);
    }

    private static Cluster Mixers(Machines machines, int parameters = 4096, int timeout = Timeout, string settings = "") =>
        new(machines.Count, timeout, settings, machines, ["mix", $"{parameters}"]);
}
