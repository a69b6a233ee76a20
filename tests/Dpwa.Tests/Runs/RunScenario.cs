namespace Dpwa.Tests.Runs;

internal enum RunFault
{
    Crash,
    Leave,
    Restart,
    LateStart,
    Sleep,
    Partition,

    /// <summary>All workers die, and another number of them starts from checkpoints of different ages.</summary>
    Resume,
    Stop,

    /// <summary>No machine reaches any other, for less than the outage timeout.</summary>
    Outage,
    RelayRestart,

    /// <summary>The relay, or the only worker that is reachable, disappears for good.</summary>
    HubLoss,

    /// <summary>All workers disappear with their checkpoints, and new ones start later.</summary>
    TotalLoss,

    /// <summary>A worker is cut off for good, stops the run, and sleeps, so that it saves a worse model after the others.</summary>
    StopApart,

    /// <summary>A worker gets its notice, and leaves through the final merge.</summary>
    Preempt,

    /// <summary>One worker reaches nobody, and keeps training.</summary>
    Offline,

    /// <summary>The link of one worker is down half of the time, for the rest of the run.</summary>
    Flap,

    /// <summary>A machine is taken away, with or without a notice, and one with an empty disk takes its rank.</summary>
    Replace,
}

internal enum NetworkShape
{
    Mesh,

    /// <summary>One worker is reachable, and all others are behind routers.</summary>
    Star,
    Chain,

    /// <summary>All workers are behind routers, and know only the address of a relay.</summary>
    Relay,

    /// <summary>The workers know only the address of a relay, but can reach each other.</summary>
    MeshWithRelay,
}

/// <summary>A kind of run. A seed chooses the details.</summary>
internal sealed record RunScenario
{
    private static readonly RunFault[] AllFaults = [.. Enum.GetValues<RunFault>().Where(fault => fault <= RunFault.Stop)];
    private static readonly RunFault[] RelayFaults = [.. AllFaults.Except([RunFault.Resume]), RunFault.Outage, RunFault.RelayRestart];
    private static readonly NetworkShape[] UsualShapes = [NetworkShape.Mesh, NetworkShape.Star, NetworkShape.Relay];

    public static IReadOnlyDictionary<string, RunScenario> All { get; } = new Dictionary<string, RunScenario>
    {
        ["equal"] = new(),
        ["unequal"] = new() { IsUnequal = true },
        ["long"] = new() { IsUnequal = true, Steps = 1000, Cost = 30 },
        ["64 workers"] = new() { IsUnequal = true, WorldSize = 64, Steps = 60, Cost = 200, Methods = ["ad-psgd"] },
        ["16 workers"] = new() { IsUnequal = true, WorldSize = 16, Steps = 60, Cost = 30, Methods = ["sparse"] },
        ["prefetch"] = new() { IsUnequal = true, Steps = 400, Prefetch = 8, Cost = 5 },
        ["every 16"] = new() { Steps = 1000, ExchangeEvery = 16, Cost = 5, MaxJump = 0.012 },
        ["every 100"] = new() { IsUnequal = true, Steps = 2000, ExchangeEvery = 100, Cost = 10, MayCopy = true },
        ["steps plan"] = new() { IsUnequal = true, CountsSteps = true },
        ["straggler"] = new() { HasStraggler = true, Cost = 2 },
        ["own data"] = new() { HasOwnData = true },
        ["own data, faults"] = new() { HasOwnData = true, Faults = [RunFault.Crash, RunFault.Restart, RunFault.Sleep], Cost = 2 },
        ["no plan"] = new() { HasPlan = false, IsUnequal = true, Faults = [RunFault.Crash, RunFault.Leave, RunFault.Restart] },
        ["pull and push"] = new() { Methods = ["dpwa", "gosgd"], IsUnequal = true, Faults = [RunFault.Crash, RunFault.Restart] },
        ["NAT, equal"] = new() { Shapes = [NetworkShape.Star, NetworkShape.Relay], MayCopy = true },
        ["NAT, own data"] = new() { Shapes = [NetworkShape.Star, NetworkShape.Relay], HasOwnData = true, MayCopy = true, Cost = 2 },
        ["NAT"] = new() { IsUnequal = true, Shapes = [NetworkShape.Star], MayCopy = true },
        ["NAT, slow"] = new() { IsUnequal = true, Shapes = [NetworkShape.Star], TransferSteps = 60, Cost = 10, MayCopy = true },
        ["broken connections"] = new() { IsUnequal = true, BreaksConnections = true },
        ["crash, leave"] = new() { IsUnequal = true, Faults = [RunFault.Crash, RunFault.Leave] },
        ["slow join"] =
            new() { WorldSize = 4, Steps = 400, TransferSteps = 60, Faults = [RunFault.LateStart], Cost = 20, CopiesOnce = true },
        ["slow joiner"] = new()
        {
            WorldSize = 4,
            Steps = 400,
            TransferSteps = 60,
            Faults = [RunFault.LateStart],
            HasOneSlowLink = true,
            Methods = ["ad-psgd"],
            Cost = 20,
            CopiesOnce = true,
        },
        ["sleep"] =
            new() { WorldSize = 4, Steps = 300, Faults = [RunFault.Sleep, RunFault.Sleep, RunFault.Stop], MaxSetback = 48, Cost = 3 },
        ["resume"] = new() { IsUnequal = true, Faults = [RunFault.Resume] },
        ["partition"] = new() { IsUnequal = true, Faults = [RunFault.Partition] },
        ["late saver"] = new() { WorldSize = 3, Faults = [RunFault.StopApart], Cost = 10 },
        ["crash at end"] = new() { Shapes = [NetworkShape.Mesh, NetworkShape.Mesh, NetworkShape.Star], EndFaults = [RunFault.Crash] },
        ["crash at slow end"] = new() { WorldSize = 3, Steps = 40, TransferSteps = 4, EndFaults = [RunFault.Crash] },
        ["kills at each stage"] =
            new() { WorldSize = 5, Steps = 60, TransferSteps = 10, KillsAtStages = true, Methods = ["sparse", "sparse", "ad-psgd"] },
        ["everything"] = new()
        {
            IsUnequal = true,
            Shapes = [NetworkShape.Mesh, NetworkShape.Star, NetworkShape.Chain],
            Faults = AllFaults,
            EndFaults = AllFaults,
            Cost = 2,
        },
        ["relay"] = new() { IsUnequal = true, Shapes = [NetworkShape.Relay], MayCopy = true, Cost = 2 },
        ["relay, everything"] = new() { Shapes = [NetworkShape.Relay], Faults = RelayFaults, EndFaults = RelayFaults, Cost = 4 },
        ["keeping relay"] = new()
        {
            Steps = 200,
            Shapes = [NetworkShape.Relay],
            RelayKeeps = true,
            Faults = [RunFault.TotalLoss, RunFault.TotalLoss, RunFault.RelayRestart, RunFault.Restart, RunFault.Sleep, RunFault.Outage],
            Cost = 6,
        },
        ["keeping relay, everything"] =
            new() { Shapes = [NetworkShape.Relay], RelayKeeps = true, Faults = RelayFaults, EndFaults = RelayFaults, Cost = 6 },
        ["spot machines"] = new()
        {
            Shapes = [NetworkShape.Relay, NetworkShape.Relay, NetworkShape.MeshWithRelay],
            RelayKeeps = true,
            DrawsTransferSteps = true,
            Faults = [RunFault.Replace, RunFault.Replace, RunFault.Replace, RunFault.TotalLoss],
            Methods = ["sparse"],
            Cost = 10,
        },
        ["outage at end"] = new() { Shapes = UsualShapes, EndFaults = [RunFault.Outage, RunFault.Partition], HasOneModel = true, Cost = 2 },
        ["outage at slow end"] = new()
        {
            WorldSize = 3,
            Steps = 40,
            TransferSteps = 20,
            Shapes = UsualShapes,
            EndFaults = [RunFault.Outage, RunFault.Partition, RunFault.RelayRestart],
            HasOneModel = true,
            Cost = 4,
        },
        ["hub lost"] = new()
        {
            WorldSize = 4,
            Steps = 300,
            Shapes = [NetworkShape.Star, NetworkShape.Relay],
            Faults = [RunFault.HubLoss],
            HasOneModel = true,
            Cost = 10,
        },
        ["offline"] = Outage(RunFault.Offline) with { MaxCopies = 1, MaxReadTwice = 0.2 },
        ["offline, own data"] = Outage(RunFault.Offline) with { HasOwnData = true, MaxCopies = 1 },
        ["offline, no plan"] = Outage(RunFault.Offline) with { HasPlan = false, MaxCopies = 1 },

        // Unequal workers tolerate different gaps, so a peer may take a packet of a worker that is about to copy its model.
        ["offline, about worth a copy"] = Outage(RunFault.Offline) with
        {
            Steps = 300,
            OneFault = (At: 100, Steps: [.. Enumerable.Range(80, 80)]),
            TransferSteps = 120,
            IsUnequal = true,
            Methods = ["sparse"],
        },
        ["offline past the end"] = Outage(RunFault.Offline) with { OneFault = (At: 300, Steps: [300, 500, 2000]), Cost = 30 },
        ["copy past the end"] = Outage(RunFault.Offline) with { OneFault = (At: 300, Steps: [200]), TransferSteps = 100, Cost = 30 },
        ["groups apart"] = Outage(RunFault.Partition) with { Shapes = [NetworkShape.Mesh], MaxReadTwice = 0.35 },
        ["relay down"] = Outage(RunFault.RelayRestart) with { Shapes = [NetworkShape.Relay], RelayKeeps = true, MaxReadTwice = 0.5 },
        ["flapping link"] = Outage(RunFault.Flap) with { OneFault = (At: 100, Steps: [5, 15, 25]), MaxCopies = 2, MaxReadTwice = 0.4 },
        ["slow rank 0"] = new()
        {
            WorldSize = 4,
            Steps = 500,
            HasSlowSaver = true,
            Methods = ["sparse"],
            MayCopy = true,
            MaxCopies = 1,
            MaxReadTwice = 0.35,
            Cost = 10,
        },
        ["preempted"] = new() { WorldSize = 4, Steps = 200, Faults = [RunFault.Preempt], HasOneModel = true, Cost = 3 },
    };

    /// <summary>The number of workers; null for two to six.</summary>
    public int? WorldSize { get; init; }

    /// <summary>The steps of each worker, if all are equal.</summary>
    public int Steps { get; init; } = 100;

    /// <summary>Whether speeds differ by up to three times, and batch sizes by up to four.</summary>
    public bool IsUnequal { get; init; }

    /// <summary>Whether one worker is a hundred times slower.</summary>
    public bool HasStraggler { get; init; }

    public bool HasPlan { get; init; } = true;

    public bool HasOwnData { get; init; }

    public bool RepeatsLostSamples { get; init; } = true;

    /// <summary>Whether the plan is given in steps, so that workers with different batch sizes found different plans.</summary>
    public bool CountsSteps { get; init; }

    public int ExchangeEvery { get; init; } = 1;

    public int Prefetch { get; init; }

    /// <summary>The methods that the seeds take in turn.</summary>
    public string[] Methods { get; init; } = ["sparse", "sparse", "ad-psgd"];

    public NetworkShape[] Shapes { get; init; } = [NetworkShape.Mesh];

    public bool RelayKeeps { get; init; }

    /// <summary>The number of steps that sending the model takes; 0 for a fast network.</summary>
    public int TransferSteps { get; init; }

    /// <summary>
    /// Whether each seed draws <see cref="TransferSteps"/> between 1 and 1,000, with a run of twice that length. The faults then come
    /// about one transfer apart, so that they strike during copies.
    /// </summary>
    public bool DrawsTransferSteps { get; init; }

    /// <summary>Whether only the worker that starts late is on a slow link, so that its copy is old when it arrives.</summary>
    public bool HasOneSlowLink { get; init; }

    public RunFault[] Faults { get; init; } = [];

    /// <summary>The earliest step of the only fault, and its possible durations; null for up to three faults at any time.</summary>
    public (int At, int[] Steps)? OneFault { get; init; }

    /// <summary>Whether the link of rank 0 is too slow for its peers' packets.</summary>
    public bool HasSlowSaver { get; init; }

    /// <summary>The faults that strike after the first worker has finished.</summary>
    public RunFault[] EndFaults { get; init; } = [];

    /// <summary>Whether connections are cut, damaged or silenced at random bytes. They are in most scenarios with faults.</summary>
    public bool BreaksConnections { get => field || (HasFaults && !HasOneModel && OneFault is null && !DrawsTransferSteps); init; }

    /// <summary>Whether the faults must not lead to two final models.</summary>
    public bool HasOneModel { get; init; }

    /// <summary>Whether two workers are killed, each just when the saver enters a stage of the final merge.</summary>
    public bool KillsAtStages { get; init; }

    public bool HasFaults => Faults.Length + EndFaults.Length > 0 || KillsAtStages;

    /// <summary>Whether the workers are equal, and nothing fails.</summary>
    public bool IsCalm => !HasFaults && !BreaksConnections && !IsUnequal && !HasStraggler && !HasSlowSaver;

    /// <summary>Whether a worker may copy a model although nothing fails, as after it has waited for a silent address.</summary>
    public bool MayCopy { get; init; }

    /// <summary>Whether a worker that has copied a model must not begin another copy.</summary>
    public bool CopiesOnce { get; init; }

    /// <summary>The most models that all workers together may copy after their first steps.</summary>
    public int MaxCopies { get; init; } = int.MaxValue;

    /// <summary>The most samples that may be read twice, as a part of the plan.</summary>
    public double MaxReadTwice { get; init; } = double.PositiveInfinity;

    /// <summary>The most steps by which an exchange may set a model back.</summary>
    public double MaxSetback { get; init; } = double.PositiveInfinity;

    /// <summary>The largest usual move of the schedule in one step, as a part of the run.</summary>
    public double MaxJump { get; init; } = 1;

    /// <summary>The time that a seed takes, relative to the simplest. Costly scenarios get fewer seeds.</summary>
    public int Cost { get; init; } = 1;

    /// <summary>Returns a run with one fault, which mostly lasts far longer than a residual holds updates.</summary>
    private static RunScenario Outage(RunFault fault) => new()
    {
        WorldSize = 4,
        Steps = 500,
        Shapes = [NetworkShape.Mesh, NetworkShape.Relay],
        Faults = [fault],
        OneFault = (At: 100, Steps: [70, 200, 200]),
        Cost = 10,
    };
}
