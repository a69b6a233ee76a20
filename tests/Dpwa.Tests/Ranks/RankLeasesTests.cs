using Dpwa.Ranks;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Ranks;

public class RankLeasesTests
{
    private const int Lifetime = 6;

    private RankLeases _leases = New(isNew: true);
    private int _now;
    private uint _numbers;

    [Fact]
    public void A_new_run_gives_out_its_ranks_in_order_and_no_more()
    {
        Assert.Equal([0, 1, 2], new[] { Acquire(), Acquire(), Acquire() }.Select(answer => answer.Rank));
        Assert.Equal(RankVerdict.Taken, Acquire().Verdict);
    }

    [Fact]
    public void A_repeated_request_gets_the_same_lease()
    {
        RankAnswer first = Ask(new(RankAction.Acquire, Lease: 7)), again = Ask(new(RankAction.Acquire, Lease: 7));

        Assert.Equal((first.Rank, first.Lease), (again.Rank, again.Lease));
        Assert.Equal([true, false, false], again.Held);
    }

    [Fact]
    public void Unused_ranks_are_leased_first_and_a_returning_holder_loses_a_reassigned_rank()
    {
        (RankAnswer living, RankAnswer dead) = (Acquire(), Acquire());
        Pass(Lifetime, living);

        Assert.Equal([2, dead.Rank], new[] { Acquire(), Acquire() }.Select(answer => answer.Rank));
        Assert.Equal(RankVerdict.Taken, Renew(dead).Verdict);
        Assert.Equal(RankVerdict.Granted, Renew(living).Verdict);
    }

    [Fact]
    public void After_a_restart_the_holders_have_time_to_renew()
    {
        RankAnswer[] holders = [Acquire(), Acquire()];
        _leases = New(isNew: false);

        Assert.Equal(RankVerdict.NotYet, Acquire().Verdict);
        Pass(Lifetime, holders);
        Assert.Equal((RankVerdict.Granted, 2), Acquire() is var answer ? (answer.Verdict, answer.Rank) : default);
    }

    [Fact]
    public void Machines_that_had_to_wait_get_their_ranks_in_the_order_of_their_arrival()
    {
        _leases = New(isNew: false);
        RankRequest first = new(RankAction.Acquire, Lease: 7), second = new(RankAction.Acquire, Lease: 3);
        for (; _now < Lifetime; _now++)
            Assert.All([Ask(first), Ask(second)], answer => Assert.Equal(RankVerdict.NotYet, answer.Verdict));

        Assert.Equal([1, 0], new[] { Ask(second), Ask(first) }.Select(answer => answer.Rank));
    }

    [Fact]
    public void A_machine_that_has_stopped_asking_loses_its_place()
    {
        _leases = New(isNew: false);
        Acquire();
        RankRequest second = new(RankAction.Acquire, Lease: 7);
        for (; _now < Lifetime; _now++)
            Ask(second);

        Assert.Equal((RankVerdict.Granted, 0), Ask(second) is var answer ? (answer.Verdict, answer.Rank) : default);
    }

    [Fact]
    public void All_have_started_once_each_holder_has_said_so()
    {
        (RankAnswer near, RankAnswer far) = (Acquire(), Acquire());

        Renew(near);
        Assert.False(_leases.HaveAllStarted(TimeSpan.FromSeconds(_now)));
        Renew(far);
        Assert.True(_leases.HaveAllStarted(TimeSpan.FromSeconds(_now)));
    }

    [Fact]
    public void No_lease_expires_while_the_server_is_unreachable()
    {
        RankAnswer[] holders = [Acquire(), Acquire(), Acquire()];
        _now += 10 * Lifetime;

        Assert.Equal(RankVerdict.NotYet, Acquire().Verdict);
        Pass(Lifetime, holders);
        Assert.Equal(RankVerdict.Taken, Acquire().Verdict);
    }

    [Fact]
    public void Two_servers_that_granted_the_same_rank_choose_the_same_winner()
    {
        (RankLeases one, RankAnswer earlier) = (_leases, Acquire());
        (_leases, _now) = (New(isNew: true), _now + 1);
        (RankLeases other, RankAnswer later) = (_leases, Acquire());

        foreach (RankLeases side in (RankLeases[])[one, other])
        {
            _leases = side;
            Assert.Equal((RankVerdict.Granted, RankVerdict.Taken), (Renew(later).Verdict, Renew(earlier).Verdict));
        }
    }

    [Fact]
    public void The_rank_of_a_running_worker_is_not_free_without_a_lease()
    {
        RankAnswer answer = _leases.Answer(new(RankAction.Acquire, Lease: 1), default, DateTimeOffset.UnixEpoch, rank => rank != 1);

        Assert.Equal((RankVerdict.Granted, 1), (answer.Verdict, answer.Rank));
    }

    [Fact]
    public void A_complete_run_has_no_ranks()
    {
        Ask(new(RankAction.Complete, Acquire().Rank));

        Assert.Equal(RankVerdict.Completed, Acquire().Verdict);
    }

    [Fact]
    public void A_stopped_run_is_not_called_complete()
    {
        int rank = Acquire().Rank;
        Ask(new(RankAction.Stop, rank));
        Ask(new(RankAction.Complete, rank));

        Assert.Equal(RankVerdict.Stopped, Acquire().Verdict);
    }

    [Fact]
    public void A_response_round_trips_and_a_truncated_one_is_rejected()
    {
        var answer = new RankAnswer(RankVerdict.Taken, 9, 77) { HasStarted = true, Held = [.. "10010010011".Select(bit => bit == '1')] };
        byte[] bytes = new byte[64];
        var writer = new WireWriter(bytes);
        answer.Write(ref writer);

        RankAnswer read = RankAnswer.TryRead(new(bytes.AsSpan(0, writer.Length)))!;
        Assert.Equal(answer, read with { Held = answer.Held });
        Assert.Equal(answer.Held, read.Held);
        Assert.Null(RankAnswer.TryRead(new(bytes.AsSpan(0, writer.Length - 1))));
    }

    private static RankLeases New(bool isNew) => new(workers: 3, TimeSpan.FromSeconds(Lifetime), isNew);

    private RankAnswer Ask(RankRequest request) =>
        _leases.Answer(request, TimeSpan.FromSeconds(_now), DateTimeOffset.UnixEpoch.AddSeconds(1000 + _now), isRunning: _ => false);

    private RankAnswer Acquire() => Ask(new(RankAction.Acquire, Lease: ++_numbers));

    private RankAnswer Renew(RankAnswer held) => Ask(new(RankAction.Run, held.Rank, held.Lease));

    private void Pass(int seconds, params RankAnswer[] renewed)
    {
        for (int end = _now + seconds; _now < end;)
        {
            _now++;
            Array.ForEach(renewed, held => Renew(held));
        }
    }
}
