using Dpwa.Configuration;
using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Relays;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Ranks;

/// <summary>Answers the requests for ranks, in a worker, a rank server or a relay.</summary>
/// <remarks>
/// A machine that joins with a token asks for a rank, and then keeps renewing its lease on it. <see cref="RankLeases"/> makes
/// the decisions. This class adds a lock, because each request arrives on the thread of its connection, and adds what its
/// owner knows: which workers run, whether a model is kept, and whether another run occupies the relay.
/// </remarks>
/// <param name="context">This side.</param>
/// <param name="isNew">true if the run has just been created.</param>
internal sealed class Admission(WorkerContext context, bool isNew = false)
{
    /// <summary>The time without a renewal after which a lease expires.</summary>
    public static readonly TimeSpan LeaseTime = TimeSpan.FromSeconds(6);

    /// <summary>The time between two renewals.</summary>
    public static readonly TimeSpan RenewEvery = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly RankLeases _leases = new(context.Peers.WorkerCount, LeaseTime, isNew);
    private readonly Roster _roster = new(context.Peers.WorkerCount, LeaseTime);

    /// <summary>The worker processes of the job that was suspended last.</summary>
    private ulong[] _suspendedIncarnations = [];

    /// <inheritdoc cref="RankAnswer.IsGathering"/>
    public bool IsGathering { get; init; }

    /// <summary>The launch in whose process this side runs; null for a relay or a worker.</summary>
    public MachineId? Owner { get; set; }

    /// <summary>Returns the names of the workers that are known to run, whoever has admitted them.</summary>
    public Func<IEnumerable<string>> Running { get; set; } = static () => [];

    /// <summary>Returns <see cref="Calls.Saved"/>.</summary>
    public Func<ModelOffer?> Saved { get; set; } = static () => null;

    /// <summary>Returns <see cref="IRelayStore.FirstCopy"/>.</summary>
    public Func<double?> FirstCopy { get; set; } = static () => null;

    /// <summary>Returns the <see cref="RankAnswer.Generation"/>. It may read a file.</summary>
    public Func<ulong> Generation { get; set; } = static () => 0;

    /// <summary>Returns the name of another run that is live on the same relay, or null.</summary>
    public Func<string?> Occupant { get; set; } = static () => null;

    /// <summary>Whether a machine holds a lease and has not reported its exit, and the run has not ended.</summary>
    public bool IsLive
    {
        get
        {
            lock (_lock)
                return _leases.IsLive(context.Now) && !_roster.HaveAllExited(context.Now);
        }
    }

    /// <summary>Whether every machine that holds a lease has reported that it has started its workers.</summary>
    public bool HaveAllStarted
    {
        get
        {
            lock (_lock)
                return _leases.HaveAllStarted(context.Now);
        }
    }

    /// <inheritdoc cref="RankLeases.End"/>
    public RankRequest? End
    {
        get
        {
            lock (_lock)
                return _leases.End;
        }

        set
        {
            lock (_lock)
                _leases.End = value;
        }
    }

    /// <summary>The rank that has reported <see cref="RankAction.Suspend"/>; null if none has, or a worker continues the run.</summary>
    public int? SuspendedBy
    {
        get
        {
            lock (_lock)
                return field;
        }

        set
        {
            lock (_lock)
                field = value;
            SuspensionChanged?.Invoke(value);
        }
    }

    /// <summary>Occurs on any thread when <see cref="SuspendedBy"/> is set.</summary>
    public event Action<int?>? SuspensionChanged;

    /// <summary>Occurs on any thread before a machine's report that the run has ended is answered.</summary>
    public event Action<RankRequest>? Ended;

    public ValueTask AnswerAsync(ICall call)
    {
        if (RankRequest.TryRead(call, context.Peers.WorkerCount) is not { } request)
            return call.RefuseAsync(RefusalReason.Unsupported);

        if (FindOccupant(request) is { } other)
            return call.AnswerAsync(new RankAnswer(RankVerdict.Occupied) { Occupant = other });
        HashSet<int?> running = [.. Running().Select(name => WorkerNames.IndexOf(name, context.Peers.WorkerCount))];
        RankAnswer answer;
        bool hadEnded;
        lock (_lock)
        {
            hadEnded = _leases.End is not null;
            answer = _leases.Answer(request, context.Now, context.Time.GetUtcNow(), rank => running.Contains(rank));
            answer = answer with { StoppedBy = _roster.Record(request, answer, context.Now) };
        }

        bool reportsEnd = request.Action is RankAction.Complete or RankAction.Stop;
        if (reportsEnd && !hadEnded)
            Ended?.Invoke(request);
        if (request.Action == RankAction.Suspend)
            ReportSuspension(request.Rank!.Value);
        bool hasModel = Saved() is { Run: > 0 };
        answer = answer with { HasStarted = answer.HasStarted || hasModel || running.Count > 0, IsGathering = IsGathering };
        bool asksToJoin = request is { Action: RankAction.Probe, HasExited: false };
        return call.AnswerAsync(answer with { HasModel = hasModel, Generation = asksToJoin ? Generation() : 0 });
    }

    /// <summary>Answers a tool that lists or stops the machines. That changes neither the leases nor the state of the run.</summary>
    public ValueTask AnswerRosterAsync(ICall call)
    {
        var request = RosterRequest.Read(call);
        int stopped;
        RosterEntry[] machines;
        lock (_lock)
        {
            stopped = _roster.Stop(request.Stop, request.By);
            machines = _roster.List(context.Now);
        }

        if (stopped > 0)
            context.Log.StopsMachines(request.By, stopped);
        MachineId? owner = Owner ?? Array.Find(machines, machine => machine.Workers.Contains(context.Name))?.Machine;
        var answer = new RosterAnswer(context.Name, machines)
        {
            Owner = owner?.Launch,
            HasModel = Saved() is { Run: > 0 },
            FirstCopy = FirstCopy(),
            Occupant = Occupant(),
        };
        return call.AnswerAsync(new RawMessage(MessageType.Roster), answer.Encode());
    }

    /// <summary>Marks the run as suspended, unless a machine only repeats what another of the same job has reported.</summary>
    /// <remarks>Each machine reports when its program exits. After a long evaluation, the next job may already be training.</remarks>
    public void ReportSuspension(int rank)
    {
        ulong[] incarnations = [.. Enumerable.Range(0, context.Peers.WorkerCount).Select(IncarnationOf)];
        lock (_lock)
        {
            if (incarnations[rank] != 0 && _suspendedIncarnations.Contains(incarnations[rank]))
                return;
            _suspendedIncarnations = incarnations;
        }

        SuspendedBy = rank;
    }

    /// <summary>Returns the incarnation of a rank's latest worker; 0 if this side has met none.</summary>
    private ulong IncarnationOf(int rank) => context.Peers.Record(NameHash.Of(WorkerNames.NameOf(rank)))?.Incarnation ?? 0;

    /// <summary>A relay serves one run at a time. Returns the name of the run that keeps this one from starting, or null.</summary>
    private string? FindOccupant(in RankRequest request)
    {
        // Another run may have started while this one was cut off from the relay. That must not end this run, so only probes
        // and requests for new leases are refused.
        if (request.Action > RankAction.Acquire)
            return null;
        if (End is not null || IsLive)
            return null;
        return Occupant();
    }
}
