using Dpwa.Cli.Remote;
using Dpwa.Cli.Tests.Join;
using Dpwa.Hosting;
using Dpwa.Ranks;
using Dpwa.Relays.Service;
using Dpwa.Simulation.Machines;

namespace Dpwa.Cli.Tests.Remote;

/// <summary>Tests in virtual time which machines <c>dpwa stop --all</c> reaches, and what it reports.</summary>
public sealed class RemoteStopTests : VirtualRunTest
{
    private const int Tool = 4;
    private const string User = "anna@laptop";

    private readonly List<MachineStop> _results = [];

    [Fact]
    public void The_command_waits_until_each_machine_has_exited()
    {
        RelayHost relay = StartRelay();
        VirtualMachine first = Joined(1);
        VirtualMachine second = Joined(2);

        Task stopping = StopAll();
        Cluster.Run(2 * RemoteStop.MaxSilence);
        Assert.Equal([User, User], new[] { first, second }.Select(StoppedBy));
        Assert.Empty(_results);
        Exit(second);
        Assert.False(stopping.IsCompleted);
        Assert.True(relay.Runs.Single().HasMachines);
        Exit(first);

        Assert.True(stopping.IsCompletedSuccessfully);
        Assert.Equal([("w2", true), ("w1", true)], Outcomes());
        Assert.False(relay.Runs.Single().HasMachines);
    }

    [Fact]
    public void A_machine_that_joins_during_a_stop_is_not_stopped_and_is_not_told_that_the_run_has_ended()
    {
        StartRelay();
        VirtualMachine slow = Joined(1);
        _ = StopAll();

        VirtualMachine later = Joined(2);
        Cluster.Run(AWhile);

        Assert.Equal([User, null], new[] { slow, later }.Select(StoppedBy));
    }

    [Fact]
    public void A_machine_that_waits_for_a_rank_does_not_take_over_after_a_stop()
    {
        StartRelay();
        Joined(1);
        Joined(2);
        Task<int> spare = Join(Machine(3));
        Cluster.Run(AWhile);

        _ = StopAll();

        DpwaJoinException stop = Assert.Throws<DpwaJoinException>(() => RankOf(spare));
        Assert.True(stop.HasRunEnded);
        Assert.Contains(User, stop.Message);
    }

    [Fact]
    public void A_silent_machine_is_named_and_stops_when_it_returns()
    {
        StartRelay();
        VirtualMachine away = Joined(1);
        away.Host.Freeze(true);
        Cluster.Run(AWhile);

        Task stopping = StopAll();
        Cluster.Run(AWhile);
        Assert.True(stopping.IsCompletedSuccessfully);
        Assert.Equal([("w1", false)], Outcomes());
        Assert.Null(StoppedBy(away));

        away.Host.Freeze(false);
        Cluster.Run(AWhile);
        Assert.Equal(User, StoppedBy(away));
    }

    [Fact]
    public void Machines_that_have_exited_or_were_replaced_are_not_waited_for()
    {
        StartRelay();
        VirtualMachine exited = Joined(1);
        Joined(2).Host.Freeze(true);
        VirtualMachine successor = Joined(3);
        Exit(exited);

        Assert.Equal(successor.Contacts.Machine, Assert.Single(new RemoteStop(Open()).Machines).Machine);
    }

    [Fact]
    public void A_stop_survives_a_restart_of_the_relay()
    {
        StartRelay();
        VirtualMachine machine = Joined(1);
        var stop = new RemoteStop(Open());
        Cluster.Kill(Server);
        _ = Start(() => stop.RunAsync(User, _results.Add, default));
        Cluster.Run(RemoteStop.MaxSilence / 3);

        StartRelay();
        Cluster.Run(AWhile);

        Assert.Equal(User, StoppedBy(machine));
        Assert.Empty(_results);
    }

    [Fact]
    public void Without_a_relay_the_machine_that_passes_the_order_on_is_stopped_last()
    {
        RankServer server = StartRankServer(isGathering: false);
        VirtualMachine owner = Joined(1);
        VirtualMachine other = Joined(2);
        server.Admission.Owner = owner.Contacts.Machine;

        _ = StopAll();
        Cluster.Run(AWhile);
        Assert.Equal([null, User], new[] { owner, other }.Select(StoppedBy));
        Exit(other);
        Assert.Equal(User, StoppedBy(owner));
        Cluster.Kill(Server);
        Cluster.Run(AWhile);

        Assert.Equal([("w2", true), ("w1", true)], Outcomes());
    }

    [Theory]
    [InlineData("")]
    [InlineData("b")]
    public void Asking_for_another_run_opens_none_and_stops_nobody(string name)
    {
        RelayHost relay = StartRelay();
        VirtualMachine machine = Joined(1, run: "a");

        _ = StopAll(name);
        Cluster.Run(AWhile);

        Assert.Null(StoppedBy(machine));
        Assert.Equal(["a"], relay.Relays.Select(run => run.Endpoint.Options.Run));
    }

    [Fact]
    public void A_user_who_forgets_the_name_of_the_live_run_is_told_it()
    {
        StartRelay();
        Joined(1, run: "a");

        Assert.Contains("Pass --run a", Open().AdviceWithoutMachines());
    }

    private static string? StoppedBy(VirtualMachine machine) =>
        machine.Contacts.Stopped is { IsCompleted: true } stopped ? stopped.Result : null;

    private IEnumerable<(string, bool)> Outcomes() => _results.Select(result => (result.Entry.Workers.Single(), result.HasStopped));

    private VirtualMachine Joined(int index, string run = "")
    {
        VirtualMachine machine = Machine(index, run);
        RankOf(Join(machine));
        return machine;
    }

    /// <summary>The renewals go on, like one that is still on its way when the machine exits.</summary>
    private void Exit(VirtualMachine machine)
    {
        _ = Start(machine.Contacts.ReportExitAsync);
        Cluster.Run(AWhile / 4);
    }

    private RemoteRun Open(string name = "")
    {
        VirtualHost host = Cluster.StartHost(Tool);
        var me = new Operator(host, Name: "", Options with { Run = name, TimeProvider = host });
        var run = new RemoteRun(me, [Addresses[Server] with { Name = "" }]);
        Task asking = Start(() => run.UpdateAsync(RosterRequest.OnlyAsks, default));
        while (!asking.IsCompleted)
            Cluster.RunNext();
        return run;
    }

    private Task StopAll(string name = "")
    {
        var stop = new RemoteStop(Open(name));
        return Start(() => stop.RunAsync(User, _results.Add, default));
    }
}
