namespace Dpwa.Tests.Exchange;

/// <summary>
/// Tests exchanges independently of the transport: the same tests run over TCP, in memory and in virtual time. A node
/// asks its peers in the order of their names.
/// </summary>
public abstract class ExchangeSuite
{
    private const int Limit = 60_000;
    private const int Length = 1000;

    protected abstract ITestCluster Cluster(int nodes, DpwaOptions options, int length);

    private static DpwaOptions Options { get; } = new()
    {
        Method = "dpwa",
        Timeout = TimeSpan.FromSeconds(20),
        Seed = 1,
        Rule = new InOrderRule(),
    };

    /// <summary>Options for tests in which something must time out.</summary>
    private static DpwaOptions Impatient { get; } = Options with { Timeout = TimeSpan.FromSeconds(2) };

    [Fact(Timeout = Limit)]
    public async Task Two_nodes_average_exactly_and_the_one_that_is_asked_is_untouched()
    {
        await using ITestCluster cluster = Cluster(2, Options, Length);
        cluster.Send(1);
        await cluster.Wait(1);
        cluster.Send(0);
        UpdateResult result = await cluster.Wait(0);

        Assert.Equal((UpdateOutcome.Averaged, "w2", 0.5, 1.0), (result.Outcome, result.Peer, result.Factor, result.PeerLoss));
        Assert.Equal(ParameterLayout.Flat(Length).PayloadLength, result.Bytes);
        Assert.All(cluster.Values(0), v => Assert.Equal(0.5f, v));
        Assert.All(cluster.Values(1), v => Assert.Equal(1f, v));
        await cluster.NothingIsLeased();
    }

    [Theory(Timeout = Limit)]
    [InlineData(1)]
    [InlineData(300_001)]
    public async Task The_whole_model_arrives_whatever_its_size(int length)
    {
        await using ITestCluster cluster = Cluster(2, Options, length);
        for (int step = 0; step < 3; step++)
        {
            cluster.Send(1);
            cluster.Send(0);
            Assert.Equal(UpdateOutcome.Averaged, (await cluster.Wait(0)).Outcome);
        }

        Assert.All(cluster.Values(0), v => Assert.Equal(0.875f, v));
    }

    [Fact(Timeout = Limit)]
    public async Task A_snapshot_is_averaged_once_and_then_another_peer_is_asked()
    {
        await using ITestCluster cluster = Cluster(3, Options, Length);
        cluster.Send(1);
        cluster.Send(2);
        Assert.Equal((UpdateOutcome.Averaged, "w2"), await Step());
        Assert.Equal((UpdateOutcome.Averaged, "w3"), await Step());
        float[] values = [.. cluster.Values(0)];
        Assert.Equal(UpdateOutcome.NothingNewer, (await Step()).Outcome);
        Assert.Equal(values, cluster.Values(0));

        // A slower peer is not penalized, and its next snapshot is averaged.
        cluster.Send(1);
        Assert.Equal((UpdateOutcome.Averaged, "w2"), await Step());
        Assert.All(cluster.Peers(0), peer => Assert.Equal((0, PeerState.Available), (peer.Failures, peer.State)));
        await cluster.NothingIsLeased();

        async Task<(UpdateOutcome Outcome, string? Peer)> Step()
        {
            cluster.Send(0);
            UpdateResult result = await cluster.Wait(0);
            return (result.Outcome, result.Peer);
        }
    }

    [Fact(Timeout = Limit)]
    public async Task Clock_and_loss_decide_the_factor_and_the_clock_follows()
    {
        await using ITestCluster cluster = Cluster(2, Options with { Interpolation = "clock", DivergenceThreshold = 4 }, Length);
        cluster.Send(1, loss: 2);
        cluster.Send(1, loss: 2);
        cluster.Send(1, loss: 2);
        cluster.Send(0, loss: 2);
        UpdateResult result = await cluster.Wait(0, loss: 2);

        // The clocks 1 and 3 give a factor of 3/4. The loss is half the divergence threshold, which halves the factor.
        Assert.Equal((0.375, 3.0, 2.0), (result.Factor, result.PeerClock, result.PeerLoss));
        Assert.Equal(0.375 * 3 + 0.625 * 1, cluster.Clock(0));
        Assert.All(cluster.Values(0), v => Assert.Equal(0.375f, v));
    }

    [Fact(Timeout = Limit)]
    public async Task Alone_a_worker_trains_as_if_there_were_no_cluster()
    {
        await using ITestCluster cluster = Cluster(1, Options, Length);
        cluster.Send(0);
        UpdateResult result = await cluster.Wait(0);
        Assert.Equal((UpdateOutcome.NoPeer, null), (result.Outcome, result.Peer));
        Assert.All(cluster.Values(0), v => Assert.Equal(0f, v));
    }

    /// <summary>The Python library dpwa skipped averaging if one of three nodes was down.</summary>
    [Fact(Timeout = Limit)]
    public async Task With_three_nodes_and_one_down_every_step_still_averages()
    {
        await using ITestCluster cluster = Cluster(3, Options, Length);
        cluster.Kill(1);
        for (int step = 0; step < 10; step++)
        {
            cluster.Send(2);
            cluster.Send(0);
            UpdateResult result = await cluster.Wait(0);
            Assert.Equal((UpdateOutcome.Averaged, "w3"), (result.Outcome, result.Peer));
            cluster.Pass(TimeSpan.FromMilliseconds(300));
        }

        Assert.InRange(cluster.Peers(0).Single(p => p.Name == "w2").Failures, 2, 10);
        await cluster.NothingIsLeased();
    }

    /// <summary>The Python library dpwa never averaged with a worker that started late.</summary>
    [Fact(Timeout = Limit)]
    public async Task A_worker_that_starts_late_is_averaged_with_as_soon_as_it_asks_for_the_first_time()
    {
        await using ITestCluster cluster = Cluster(2, Options, Length);
        cluster.Kill(1);
        for (int step = 0; step < 30; step++)
        {
            cluster.Send(0);
            Assert.Equal(UpdateOutcome.NoPeer, (await cluster.Wait(0)).Outcome);
            cluster.Pass(TimeSpan.FromSeconds(1));
        }

        await cluster.Restart(1);
        cluster.Send(1);
        Assert.Equal(UpdateOutcome.Averaged, (await cluster.Wait(1)).Outcome);
        cluster.Send(0);
        UpdateResult result = await cluster.Wait(0);
        Assert.Equal((UpdateOutcome.Averaged, "w2"), (result.Outcome, result.Peer));
    }

    /// <summary>The Python library dpwa removed a peer for good after a restart or a single connect timeout.</summary>
    [Fact(Timeout = Limit)]
    public async Task A_peer_that_was_killed_and_restarted_is_averaged_with_again_even_if_it_only_listens()
    {
        await using ITestCluster cluster = Cluster(2, Options, Length);
        cluster.Send(1);
        await cluster.Wait(1);
        cluster.Send(0);
        Assert.Equal(UpdateOutcome.Averaged, (await cluster.Wait(0)).Outcome);

        cluster.Kill(1);
        cluster.Pass(TimeSpan.FromSeconds(1));

        // Mapped shared memory stays readable until the node notices that the connection has ended. A connection may also break while
        // the two talk.
        UpdateOutcome outcome = UpdateOutcome.Averaged;
        while (outcome is UpdateOutcome.Averaged or UpdateOutcome.NothingNewer or UpdateOutcome.Rejected)
        {
            cluster.Send(0);
            outcome = (await cluster.Wait(0)).Outcome;
        }

        for (int step = 0; step < 5; step++)
        {
            // NoPeer: the failed attempt to connect ran in the background, and the peer is not tried again yet. Rejected: the system has
            // accepted a connection that the process no longer could.
            Assert.Contains(outcome, new[] { UpdateOutcome.NoPeer, UpdateOutcome.Unreachable, UpdateOutcome.Rejected });
            cluster.Pass(TimeSpan.FromMilliseconds(50));
            cluster.Send(0);
            outcome = (await cluster.Wait(0)).Outcome;
        }

        await cluster.Restart(1);
        cluster.Pass(TimeSpan.FromSeconds(40));
        cluster.Send(1);
        cluster.Send(0);
        Assert.Equal(UpdateOutcome.Averaged, (await cluster.Wait(0)).Outcome);
        Assert.Null(cluster.Peers(0)[0].LastError);
        await cluster.NothingIsLeased();
    }

    [Fact(Timeout = Limit)]
    public async Task A_peer_that_said_goodbye_is_not_asked()
    {
        await using ITestCluster cluster = Cluster(3, Options, Length);
        for (int i = 0; i < 3; i++)
        {
            cluster.Send(i);
            await cluster.Wait(i);
        }

        cluster.Send(2);
        Assert.Equal(UpdateOutcome.Averaged, (await cluster.Wait(2)).Outcome);
        await cluster.Leave(0);

        long before = Asked(cluster, "w1");
        for (int step = 0; step < 5; step++)
        {
            cluster.Send(1);
            cluster.Send(2);
            UpdateResult result = await cluster.Wait(2);
            Assert.Equal((UpdateOutcome.Averaged, "w2"), (result.Outcome, result.Peer));
        }

        Assert.Equal(before, Asked(cluster, "w1"));
        Assert.Equal(PeerState.Left, cluster.Peers(2).Single(p => p.Name == "w1").State);
    }

    /// <summary>
    /// In the Python library dpwa, a suspended peer (SIGSTOP) blocked <c>UpdateWait</c> beyond every timeout.
    /// </summary>
    [Fact(Timeout = Limit)]
    public async Task A_frozen_peer_times_out_and_another_is_tried_within_the_same_step()
    {
        await using ITestCluster cluster = Cluster(3, Impatient, Length);
        cluster.Send(1);
        cluster.Send(2);
        await cluster.Wait(1);
        await cluster.Wait(2);
        foreach (string known in (string[])["w2", "w3"])
        {
            cluster.Send(0);
            Assert.Equal(known, (await cluster.Wait(0)).Peer);
        }

        cluster.Send(2);
        cluster.Freeze(1);
        cluster.Send(0);
        UpdateResult result = await cluster.Wait(0);

        // Over shared memory, the frozen peer just has nothing newer, which is not a failure.
        Assert.Equal((UpdateOutcome.Averaged, "w3"), (result.Outcome, result.Peer));
        PeerStatus frozen = cluster.Peers(0).Single(p => p.Name == "w2");
        Assert.Contains((frozen.Failures, frozen.State), new[] { (1L, PeerState.BackingOff), (0L, PeerState.Available) });
        cluster.Thaw(1);
        await cluster.NothingIsLeased();
    }

    /// <summary>
    /// The Python library dpwa never selected a peer again after ten timeouts while others were healthy.
    /// </summary>
    [Fact(Timeout = Limit)]
    public async Task A_peer_that_timed_out_many_times_is_averaged_with_after_it_recovers()
    {
        await using ITestCluster cluster = Cluster(3, Options with { Timeout = TimeSpan.FromMilliseconds(300), Rule = null }, Length);
        cluster.Send(1);
        cluster.Send(2);
        await cluster.Wait(1);
        await cluster.Wait(2);
        cluster.Freeze(1);
        while (cluster.Peers(0).Single(p => p.Name == "w2").Failures < 10)
        {
            // Let attempts to connect in the background run.
            await Task.Delay(1, TestContext.Current.CancellationToken);
            cluster.Send(0);
            await cluster.Wait(0);
            cluster.Pass(TimeSpan.FromSeconds(40));
        }

        cluster.Thaw(1);
        cluster.Pass(TimeSpan.FromSeconds(60));
        cluster.Send(1);
        UpdateResult first;
        do
        {
            await Task.Delay(1, TestContext.Current.CancellationToken);
            cluster.Send(0);
            first = await cluster.Wait(0);

            // Skip the back-off, but let a connection attempt in the background take its time.
            bool isBackingOff = cluster.Peers(0).Single(p => p.Name == "w2").State == PeerState.BackingOff;
            cluster.Pass(isBackingOff ? TimeSpan.FromSeconds(40) : TimeSpan.FromMilliseconds(1));
        }
        while (first is not { Outcome: UpdateOutcome.Averaged, Peer: "w2" });

        long before = cluster.Peers(0).Single(p => p.Name == "w2").Exchanges;
        for (int step = 0; cluster.Peers(0).Single(p => p.Name == "w2").Exchanges < before + 5; step++)
        {
            // The peer is selected for nearly half of the steps again. On a busy machine, many of them time out.
            Assert.InRange(step, 0, 500);
            await Task.Delay(1, TestContext.Current.CancellationToken);
            cluster.Send(1);
            cluster.Send(0);
            await cluster.Wait(0);

            // On a busy machine, the peer may time out again, so skip its back-off.
            cluster.Pass(TimeSpan.FromSeconds(40));
        }
    }

    /// <summary>
    /// The Python library dpwa polled a peer without a snapshot in a busy loop (10,000 requests/s, all cores).
    /// </summary>
    [Fact(Timeout = Limit)]
    public async Task A_peer_that_has_published_nothing_is_not_polled_in_a_busy_loop()
    {
        await using ITestCluster cluster = Cluster(2, Options, Length);
        for (int step = 0; step < 500; step++)
        {
            cluster.Send(0);
            Assert.Equal(UpdateOutcome.NoPeer, (await cluster.Wait(0)).Outcome);
        }

        // The node asks at the start and then after 0.1 s, 0.3 s, 0.7 s and so on. All steps take less than a minute.
        Assert.Equal(0, cluster.Peers(0)[0].Failures);
        Assert.InRange(cluster.Peers(0)[0].FailuresInARow, 1, 10);
        Assert.Contains("published nothing", cluster.Peers(0)[0].LastError, StringComparison.Ordinal);

        cluster.Pass(TimeSpan.FromSeconds(60));
        cluster.Send(1);
        cluster.Send(0);
        Assert.Equal(UpdateOutcome.Averaged, (await cluster.Wait(0)).Outcome);
    }

    [Fact(Timeout = Limit)]
    public async Task When_every_peer_is_frozen_the_step_ends_by_itself_and_training_goes_on()
    {
        await using ITestCluster cluster = Cluster(
            3, Impatient with { Timeout = TimeSpan.FromMilliseconds(250), ExchangeDeadline = TimeSpan.FromMilliseconds(400) }, Length);
        cluster.Send(1);
        cluster.Send(2);
        cluster.Freeze(1);
        cluster.Freeze(2);
        cluster.Send(0);
        UpdateResult result = await cluster.Wait(0);
        Assert.Equal(UpdateOutcome.TimedOut, result.Outcome);
        Assert.NotNull(result.Reason);
        Assert.All(cluster.Values(0), v => Assert.Equal(0f, v));
        cluster.Send(0);
        await cluster.Wait(0);
    }

    [Fact(Timeout = Limit)]
    public async Task All_nodes_together_reach_agreement()
    {
        await using ITestCluster cluster = Cluster(5, Options with { Rule = null }, 64);
        for (int round = 0; round < 40; round++)
        {
            for (int i = 0; i < 5; i++)
                cluster.Send(i);
            foreach (UpdateResult result in await Task.WhenAll(Enumerable.Range(0, 5).Select(i => cluster.Wait(i))))
                Assert.True(result.Outcome == UpdateOutcome.Averaged || round == 0, result.Reason);
        }

        float[] values = [.. Enumerable.Range(0, 5).Select(i => cluster.Values(i)[0])];
        Assert.InRange(values.Max() - values.Min(), 0, 1e-3);
        Assert.InRange(values[0], 0, 4);
        await cluster.NothingIsLeased();
    }

    /// <summary>Returns how often w3 has asked a peer.</summary>
    private static long Asked(ITestCluster cluster, string peer) =>
        cluster.Peers(2).Where(p => p.Name == peer).Sum(p => p.Exchanges + p.Failures);
}
