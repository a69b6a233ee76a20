using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using Dpwa.Relays;
using Dpwa.Relays.Service;
using Dpwa.Relays.Store;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Shared;
using Dpwa.Transport.Rpc;

namespace Dpwa.Cli.Tests.Join;

/// <summary>Tests in virtual time how three machines get, keep and lose the two ranks of a run.</summary>
public sealed class RankTests : VirtualRunTest, IDisposable
{
    private readonly VirtualMachine _first, _second, _third;
    private readonly TemporaryFolder _folder = new();

    public RankTests() => (_first, _second, _third) = (Machine(1), Machine(2), Machine(3));

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void A_machine_that_starts_before_its_relay_says_so_once_and_joins_later()
    {
        Task<int> joining = Join(_first);
        Cluster.Run(RankSearch.DefaultWait / 2);
        Assert.Contains("Check that 'dpwa relay' or a worker runs there", Assert.Single(_first.Messages));

        StartRelay();

        Assert.Equal(0, RankOf(joining));
    }

    [Fact]
    public void A_machine_gives_up_on_a_relay_that_never_starts()
    {
        Assert.Throws<DpwaJoinException>(() => RankOf(Join(_first)));

        Assert.Equal(RankSearch.DefaultWait.TotalSeconds, Cluster.Now.TotalSeconds, tolerance: 1);
    }

    [Fact]
    public void A_waiting_machine_takes_over_the_rank_of_a_suspended_one_which_notices_when_it_resumes()
    {
        StartRelay();
        Assert.Equal((0, 1), (RankOf(Join(_first)), RankOf(Join(_second))));
        Task<int> successor = Join(_third);
        Cluster.Run(AWhile);
        Assert.Contains("all 2 ranks are in use", Assert.Single(_third.Messages));

        _second.Host.Freeze(true);
        Assert.Equal(1, RankOf(successor));
        _second.Host.Freeze(false);
        Cluster.Run(AWhile);

        Assert.Equal([_second], new[] { _first, _second, _third }.Where(machine => machine.LeaseKeeper.Lost.IsCompleted));
    }

    [Fact]
    public void A_restarted_relay_does_not_assign_a_rank_that_is_in_use()
    {
        StartRelay();
        Assert.Equal(0, RankOf(Join(_first)));

        Cluster.Kill(Server);
        StartRelay();

        Assert.Equal(1, RankOf(Join(_second)));
    }

    [Theory]
    [InlineData(true, "is already complete")]
    [InlineData(false, "was stopped before it was complete.*new name")]
    public void A_relay_learns_that_the_run_ended_during_its_outage_and_tells_a_later_machine(bool isComplete, string message)
    {
        StartRelay();
        RankOf(Join(_first));
        Cluster.Kill(Server);

        RankAction end = isComplete ? RankAction.Complete : RankAction.Stop;
        Task report = Start(() => _first.LeaseKeeper.ReportEndAsync(end, _first.Messages.Add, default));
        Cluster.Run(AWhile);
        Assert.Contains("to tell the relay that the run has ended", _first.Messages[^1]);
        StartRelay();
        Cluster.Run(AWhile);

        Assert.True(report.IsCompletedSuccessfully);
        Assert.Matches(message, Assert.Throws<DpwaJoinException>(() => RankOf(Join(_second))).Message);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_failed_lease_renewal_does_not_change_whether_a_machine_waits(bool isGathering)
    {
        StartRankServer(isGathering);

        Task<int> joining = Join(_first, renewalsFail: true);
        Cluster.Run(AWhile);

        Assert.Null(Assert.Single(_first.LeaseKeeper.Replies).Answer);
        Assert.Equal(isGathering ? ["Waiting up to 300 s"] : [], _first.Messages.Select(text => text.Split(" for ")[0]));
        Assert.Equal(!isGathering, joining.IsCompleted);
    }

    [Fact]
    public void A_live_run_refuses_another_by_name_but_an_interrupted_one_blocks_nothing_and_leaves_the_memory()
    {
        RelayHost relay = StartRelay();
        Assert.Equal(0, RankOf(Join(Machine(1, "a"))));
        Assert.Contains("the run 'a' has live workers", Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(2, "b")))).Message);

        Cluster.Kill(1);
        Assert.Equal(0, RankOf(Join(Machine(3, "b"))));

        relay.CloseIdle();
        Assert.Equal(["b"], relay.Relays.Select(run => run.Endpoint.Options.Run));
    }

    [Fact]
    public void A_machine_that_has_done_its_part_of_a_live_run_waits_to_start_the_next()
    {
        StartRelay();
        Assert.Equal(0, RankOf(Join(Machine(1, "a"))));
        VirtualMachine next = Machine(2, "b");
        next.FinishedRuns.Add("a");

        Task<int> joining = Join(next);
        Cluster.Run(2 * RankSearch.DefaultWait);
        Assert.Equal("Waiting until the other machines have finished the run 'a'.", Assert.Single(next.Messages));
        Cluster.Kill(1);

        Assert.Equal(0, RankOf(joining));
    }

    [Fact]
    public void Without_a_relay_a_machine_in_a_loop_waits_for_the_next_run_to_start()
    {
        StartRankServer(isGathering: false);
        VirtualMachine next = Machine(1, "b");
        next.FinishedRuns.Add("");

        Task<int> joining = Join(next);
        Cluster.Run(AWhile);

        Assert.False(joining.IsCompleted);
        Assert.StartsWith("Waiting up to 600 s", Assert.Single(next.Messages));
    }

    [Fact]
    public void A_machine_without_a_relay_admits_no_run_of_another_name()
    {
        StartRankServer(isGathering: false);

        Assert.Contains("has no run of this name", Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(1, "a")))).Message);
    }

    [Fact]
    public void A_machine_takes_no_rank_beyond_the_world_size_of_its_token()
    {
        VirtualHost host = Cluster.StartHost(Server);
        host.Accept = new RelayHost(run => Options with { Run = run, Discovery = new() { Gossip = 3 } }, host).AcceptedAsync;
        Assert.Equal((0, 1), (RankOf(Join(_first)), RankOf(Join(_second))));

        Assert.Contains("a rank that the token does not have", Assert.Throws<DpwaJoinException>(() => RankOf(Join(_third))).Message);
    }

    [Fact]
    public void A_relay_opens_no_run_whose_name_is_a_path()
    {
        RelayHost relay = StartRelay();

        Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(1, "../a"))));

        Assert.Empty(relay.Relays);
    }

    [Fact]
    public void A_relay_opens_no_run_whose_folder_would_block_a_file_of_the_run_without_a_name()
    {
        RelayHost relay = StartRelay();

        Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(1, $"{relay.Endpoint.Options.Cluster}.safetensors"))));

        Assert.Empty(relay.Relays);
    }

    [Theory]
    [InlineData(600)]
    [InlineData(0)]
    public void A_machine_waits_while_the_relay_loads_the_model_and_says_so_once(int waitSeconds)
    {
        _first.Wait = TimeSpan.FromSeconds(waitSeconds);
        var loadTime = TimeSpan.FromMinutes(2);
        int loads = 0;
        StartRelay(load: relay =>
        {
            loads++;
            return relay.Endpoint.PauseAsync(loadTime);
        });

        Assert.Equal(0, RankOf(Join(_first)));

        Assert.Equal(1, loads);
        Assert.InRange(Cluster.Now, loadTime, loadTime + AWhile);
        Assert.Single(_first.Messages, line => line.Contains("the relay is still loading the model"));
        Assert.DoesNotContain(_first.Messages, line => line.Contains("firewall"));
    }

    [Fact]
    public void A_model_that_loads_quickly_is_not_worth_a_message()
    {
        StartRelay(load: relay => relay.Endpoint.PauseAsync(HostedRun.MaxHold / 2));

        RankOf(Join(_first));

        Assert.DoesNotContain(_first.Messages, line => line.Contains("loading"));
    }

    [Fact]
    public void An_unreadable_run_is_refused_at_once_stops_no_other_and_is_tried_again_later()
    {
        bool isBroken = true;
        Directory.CreateDirectory(_folder["a"]);
        File.WriteAllText(Files.ModelOf("a").Newest, "");
        StartRelay(Files, relay => isBroken && relay.Endpoint.Options.Run == "a" ? throw new FormatException() : default);

        Assert.Contains("cannot load the model", Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(1, "a")))).Message);
        Assert.InRange(Cluster.Now, TimeSpan.Zero, HostedRun.MaxHold);
        Assert.Equal(0, RankOf(Join(Machine(2, "b"))));

        Cluster.Kill(2);
        isBroken = false;
        Cluster.Run(HostedRun.RetryAfter);
        Assert.Equal(0, RankOf(Join(Machine(3, "a"))));
    }

    [Fact]
    public void A_restarted_relay_knows_from_its_folder_that_a_run_is_complete_and_does_not_load_its_model()
    {
        StartRelay(Files);
        Complete(Machine(1, "a"));
        Cluster.Kill(Server);

        bool hasLoaded = false;
        StartRelay(Files, _ =>
        {
            hasLoaded = true;
            return default;
        });

        Assert.True(Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(2, "a")))).HasRunEnded);
        Assert.False(hasLoaded);
    }

    [Fact]
    public void The_name_of_a_deleted_run_is_free_at_once()
    {
        StartRelay(Files);
        Complete(Machine(1, "a"));
        Cluster.Kill(1);

        Directory.Delete(_folder["a"], recursive: true);

        Assert.Equal(0, RankOf(Join(Machine(2, "a"))));
    }

    [Fact]
    public void An_end_that_could_not_be_written_holds_and_is_written_once_the_disk_allows_it()
    {
        RelayHost relay = StartRelay(Files);
        _folder.Write("a", "A file in place of the run's folder stands for a full disk.");
        Complete(Machine(1, "a"));
        Cluster.Kill(1);
        Cluster.Run(AWhile);
        relay.CloseIdle();
        Assert.True(Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(2, "a")))).HasRunEnded);

        File.Delete(_folder["a"]);
        relay.CloseIdle();

        Assert.True(EndFile.TryRead(Files.EndOf("a"))!.HasCompletedBy);
    }

    [Fact]
    public void A_relay_that_is_still_loading_the_model_records_the_end_of_the_run()
    {
        StartRelay(Files);
        RankOf(Join(_first));
        Cluster.Kill(Server);
        StartRelay(Files, relay => relay.Endpoint.PauseAsync(TimeSpan.FromHours(1)));

        _ = Start(() => _first.LeaseKeeper.ReportEndAsync(RankAction.Complete, _first.Messages.Add, default));
        Cluster.Run(AWhile);

        Assert.True(EndFile.TryRead(Files.EndOf(""))!.HasCompletedBy);
    }

    [Fact]
    public void A_relay_that_cannot_read_whether_a_run_has_ended_admits_nobody_until_it_can()
    {
        StartRelay(Files);
        Complete(Machine(1, "a"));
        Cluster.Kill(1);
        Cluster.Kill(Server);
        StartRelay(Files);

        using (File.Open(Files.EndOf("a"), FileMode.Open, FileAccess.ReadWrite, FileShare.None))
            Assert.Contains("cannot read the files", Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(2, "a")))).Message);

        Assert.True(Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(3, "a")))).HasRunEnded);
    }

    [Theory]
    [InlineData(false, "b")]
    [InlineData(true, "a b")]
    public void A_relay_frees_a_model_that_nobody_uses_before_it_loads_another(bool isStillPulled, string expected)
    {
        RelayHost relay = StartRelay(Files, run =>
        {
            RelayStore.Start(run, Files.ModelOf(run.Endpoint.Options.Run), AWhile);
            return ValueTask.CompletedTask;
        });
        PullClient first = Pull(1, "a");
        if (!isStillPulled)
            first.Dispose();
        Cluster.Run(TimeSpan.FromSeconds(0.1));

        using PullClient second = Pull(2, "b");

        Assert.Equal(expected, string.Join(' ', relay.Runs.Where(run => run.Relay.RelayStore is not null).Select(run => run.Name).Order()));

        PullClient Pull(int machine, string run)
        {
            Directory.CreateDirectory(_folder[run]);
            File.WriteAllBytes(Files.EndOf(run), []);
            VirtualHost host = Cluster.StartHost(machine);
            DpwaOptions options = Options with { Run = run };
            var self = new RpcEndpoint(new("pull", "", 0), options, new PeerList([]), new Random(1), 0, host, WorkerLog.Of(options));
            var reader = new PullClient(self, Relay.Name, options.Timeout, () => host.ConnectAsync(Addresses[Server] with { Name = "" }));
            _ = Start(() => reader.DescribeAsync().AsTask());
            Cluster.Run(TimeSpan.FromSeconds(1));
            return reader;
        }
    }

    [Fact]
    public void A_relay_at_its_limit_of_connections_keeps_those_that_it_has_and_admits_others_once_they_end()
    {
        RelayHost relay = StartRelay(maxConnections: 2);
        RankOf(Join(_first));
        VirtualHost hog = Cluster.StartHost(4);
        using var held = new WorkerQuery(hog, identity: "", Addresses[Server] with { Name = "" }, Options with { TimeProvider = hog });
        _ = Start(() => held.AskAsync(new RankRequest(RankAction.Probe)));
        Cluster.Run(AWhile);

        Task<int> joining = Join(_second);
        Cluster.Run(AWhile);
        Assert.Equal((false, 2), (joining.IsCompleted, relay.OpenConnections));
        Assert.NotNull(Assert.Single(_first.LeaseKeeper.Replies).Answer);

        Cluster.Kill(4);
        Assert.Equal(1, RankOf(joining));
    }

    private RelayFolder Files => new(_folder.Location, Options.Cluster);

    private void Complete(VirtualMachine machine)
    {
        RankOf(Join(machine));
        Task report = Start(() => machine.LeaseKeeper.ReportEndAsync(RankAction.Complete, machine.Messages.Add, default));
        while (!report.IsCompleted)
            Cluster.RunNext();
    }
}
