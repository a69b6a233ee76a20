using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using Dpwa.Relays;
using Dpwa.Simulation.Machines;

namespace Dpwa.Cli.Tests.Join;

/// <summary>Tests in virtual time how three machines get, keep and lose the two ranks of a run.</summary>
public sealed class RankTests
{
    private const int Server = 0;

    private static readonly DpwaOptions Options = new() { Discovery = new() { Gossip = 2 } };
    private static readonly WorkerAddress[] Addresses = [.. Enumerable.Range(0, 4).Select(i => new WorkerAddress($"m{i}", "host", 1 + i))];
    private static readonly TimeSpan AWhile = 3 * Admission.LeaseTime;

    private readonly VirtualCluster _cluster = new(new() { Workers = Addresses }, seed: 1);
    private readonly VirtualMachine _first, _second, _third;

    public RankTests() => (_first, _second, _third) = (Machine(1), Machine(2), Machine(3));

    [Fact]
    public void A_machine_that_starts_before_its_relay_says_so_once_and_joins_later()
    {
        Task<int> joining = Join(_first);
        _cluster.Run(RankSearch.DefaultWait / 2);
        Assert.Contains("Check that 'dpwa relay' or a worker runs there", Assert.Single(_first.Said));

        StartRelay();

        Assert.Equal(0, RankOf(joining));
    }

    [Fact]
    public void A_machine_gives_up_on_a_relay_that_never_starts()
    {
        Assert.Throws<DpwaJoinException>(() => RankOf(Join(_first)));

        Assert.Equal(RankSearch.DefaultWait.TotalSeconds, _cluster.Now.TotalSeconds, tolerance: 1);
    }

    [Fact]
    public void A_waiting_machine_takes_over_the_rank_of_a_suspended_one_which_notices_when_it_resumes()
    {
        StartRelay();
        Assert.Equal((0, 1), (RankOf(Join(_first)), RankOf(Join(_second))));
        Task<int> successor = Join(_third);
        _cluster.Run(AWhile);
        Assert.Contains("all 2 ranks are in use", Assert.Single(_third.Said));

        _second.Host.Freeze(true);
        Assert.Equal(1, RankOf(successor));
        _second.Host.Freeze(false);
        _cluster.Run(AWhile);

        Assert.Equal([_second], new[] { _first, _second, _third }.Where(machine => machine.LeaseKeeper.Lost.IsCompleted));
    }

    [Fact]
    public void A_restarted_relay_does_not_assign_a_rank_that_is_in_use()
    {
        StartRelay();
        Assert.Equal(0, RankOf(Join(_first)));

        _cluster.Kill(Server);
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
        _cluster.Kill(Server);

        RankAction end = isComplete ? RankAction.Complete : RankAction.Stop;
        Task report = Start(() => _first.LeaseKeeper.ReportEndAsync(end, _first.Said.Add, default));
        _cluster.Run(AWhile);
        Assert.Contains("to tell the relay that the run has ended", _first.Said[^1]);
        StartRelay();
        _cluster.Run(AWhile);

        Assert.True(report.IsCompletedSuccessfully);
        Assert.Matches(message, Assert.Throws<DpwaJoinException>(() => RankOf(Join(_second))).Message);
    }

    [Theory]
    [InlineData(true, "Waiting up to 300 s")]
    [InlineData(false, "The run starts with 1 of 2 workers")]
    public void A_failed_lease_renewal_does_not_change_whether_a_machine_waits(bool isGathering, string expected)
    {
        StartRankServer(isGathering);

        Task<int> joining = Join(_first, renewalsFail: true);
        _cluster.Run(AWhile);

        Assert.Null(Assert.Single(_first.LeaseKeeper.Replies).Answer);
        Assert.StartsWith(expected, Assert.Single(_first.Said));
        Assert.Equal(!isGathering, joining.IsCompleted);
    }

    [Fact]
    public void A_live_run_refuses_another_by_name_but_an_interrupted_one_blocks_nothing_and_leaves_the_memory()
    {
        RelayHost relay = StartRelay();
        Assert.Equal(0, RankOf(Join(Machine(1, "a"))));
        Assert.Contains("the run 'a' has live workers", Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(2, "b")))).Message);

        _cluster.Kill(1);
        Assert.Equal(0, RankOf(Join(Machine(3, "b"))));

        relay.CloseIdle();
        Assert.Equal(["b"], relay.Relays.Select(run => run.Endpoint.Options.Run));
    }

    [Fact]
    public void A_machine_without_a_relay_admits_no_run_of_another_name()
    {
        StartRankServer(isGathering: false);

        Assert.Contains("has no run of this name", Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(1, "a")))).Message);
    }

    [Fact]
    public void A_relay_opens_no_run_whose_name_is_a_path()
    {
        RelayHost relay = StartRelay();

        Assert.Throws<DpwaJoinException>(() => RankOf(Join(Machine(1, "../a"))));

        Assert.Empty(relay.Relays);
    }

    private VirtualMachine Machine(int index, string run = "") =>
        new(_cluster.Host(index) ?? _cluster.StartHost(index), Options with { Run = run }, Addresses[Server] with { Name = "" });

    private RelayHost StartRelay()
    {
        VirtualHost host = _cluster.StartHost(Server);
        var relay = new RelayHost(Options, host, run => new(Options with { Run = run }, host), load: static _ => { });
        host.Accept = relay.Endpoint.Connections.AcceptedAsync;
        return relay;
    }

    private void StartRankServer(bool isGathering)
    {
        VirtualHost host = _cluster.StartHost(Server);
        host.Accept = new RankServer(Options, host, isNew: true, isGathering).Endpoint.Connections.AcceptedAsync;
    }

    private Task<int> Join(VirtualMachine machine, bool renewalsFail = false) => Start(() => machine.JoinAsync(renewalsFail));

    /// <summary>Starts a task within an event, so that it continues on the thread of the simulation.</summary>
    private T Start<T>(Func<T> work)
        where T : Task
    {
        T? task = null;
        _cluster.Events.At(_cluster.Now, EventPhase.Network, () => task = work());
        _cluster.Run(TimeSpan.Zero);
        return task!;
    }

    private int RankOf(Task<int> joining)
    {
        while (!joining.IsCompleted)
            _cluster.RunNext();
        return joining.GetAwaiter().GetResult();
    }
}
