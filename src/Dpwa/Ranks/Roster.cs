namespace Dpwa.Ranks;

/// <summary>
/// The machines that have asked for the ranks of a run, and the orders to stop them. This is a state machine without locks, clocks or I/O.
/// </summary>
/// <remarks>
/// A machine behind NAT cannot be called, but it renews its leases every second, so an order travels in the answer. An order names
/// machines and not the run, and each launch has a new <see cref="MachineId"/>. So no order can reach a machine that joins later, and
/// nothing has to be stored or withdrawn.
/// </remarks>
/// <param name="workers">The world size.</param>
/// <param name="leaseTime">The time without a renewal after which a lease expires.</param>
internal sealed class Roster(int workers, TimeSpan leaseTime)
{
    /// <summary>The number of machines without a rank that fit in: those that wait for one, and those that have exited.</summary>
    public const int SpareEntries = 256;

    /// <summary>The time for which a silent machine is listed. If it was only cut off, it gets its order when it returns.</summary>
    public static readonly TimeSpan Memory = TimeSpan.FromMinutes(10);

    private readonly Dictionary<ulong, Member> _members = [];
    private readonly Member?[] _holders = new Member?[workers];

    /// <summary>Records a request for a rank and its answer. Returns who has stopped the sender, or null.</summary>
    public string? Record(in RankRequest request, RankAnswer answer, TimeSpan now)
    {
        if (request.Machine is not { } machine)
            return null;
        Member member = _members.GetValueOrDefault(machine.Launch) ?? Add(machine);
        member.HeardAt = now;

        // A renewal may arrive after the last message, because they have different connections.
        if (request.HasExited)
            member.State = MachineState.Exited;
        if (member.State == MachineState.Exited)
            return null;
        if (answer.Verdict == RankVerdict.Granted)
            _holders[answer.Rank] = member;
        if (member.StoppedBy is not null)
            member.State = MachineState.Stopping;
        return member.StoppedBy;
    }

    /// <summary>Orders machines to stop. Returns the number of those that had no such order yet.</summary>
    public int Stop(IEnumerable<ulong> launches, string by)
    {
        int count = 0;
        foreach (ulong launch in launches)
        {
            if (_members.GetValueOrDefault(launch) is not { StoppedBy: null } member)
                continue;
            member.StoppedBy = by;
            count++;
        }

        return count;
    }

    /// <summary>Returns the machines. A silent one is listed only until another machine has taken over its ranks.</summary>
    public RosterEntry[] List(TimeSpan now)
    {
        ILookup<Member?, int> ranks = Enumerable.Range(0, workers).ToLookup(rank => _holders[rank]);
        return
        [
            .. from member in _members.Values
               let silence = now - member.HeardAt
               where silence < (ranks.Contains(member) ? Memory : leaseTime)
               select new RosterEntry(member.Machine, member.State, [.. ranks[member]], silence),
        ];
    }

    /// <summary>Returns true if some machines have been heard within the time of a lease, and all of them have exited.</summary>
    public bool HaveAllExited(TimeSpan now)
    {
        Member[] recent = [.. _holders.OfType<Member>().Where(member => now - member.HeardAt < leaseTime)];
        return recent is not [] && recent.All(member => member.State == MachineState.Exited);
    }

    private Member Add(MachineId machine)
    {
        if (_members.Count == workers + SpareEntries)
            _members.Remove(_members.MinBy(entry => entry.Value.HeardAt).Key);
        var member = new Member(machine);
        _members[machine.Launch] = member;
        return member;
    }

    private sealed class Member(MachineId machine)
    {
        public MachineId Machine => machine;

        public MachineState State { get; set; }

        public TimeSpan HeardAt { get; set; }

        public string? StoppedBy { get; set; }
    }
}
