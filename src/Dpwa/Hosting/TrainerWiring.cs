using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Relays;

namespace Dpwa.Hosting;

/// <summary>Wires the training thread's side of a worker whose model is known. It decides nothing.</summary>
internal sealed class TrainerWiring(WorkerParts worker)
{
    private readonly BoundParts _model = worker.Model!;
    private readonly MethodParts _parts = worker.Model!.Parts;

    private CompatibilityCheck Compatibility => field ??= new(_parts.Context, _parts.Heartbeats, _parts.Ledgers, _parts.Handover);

    public StepCoordinator CreateSteps()
    {
        WorkerContext context = _parts.Context;
        SessionSequence sessions = worker.Sessions;
        IMethod method = _model.Method;
        var start = new TrainingStart(sessions, _parts.Replica, _parts.Live, _parts.Hashes, worker.Handover.Experiment, worker.Start);
        var join = new JoinCoordinator(
            context, sessions, worker.Tasks, start, method, _parts.Live, worker.Rejections, worker.Handover, Compatibility, CreateProbe(),
            CreateJoin);
        var merge = new MergeCoordinator(
            context, sessions, worker.Tasks, start, method, _parts.Replica, _parts.Live, _parts.Policies, _parts.Results, worker.Loop,
            CreateMerging, CreateEndedRun);
        return new StepCoordinator(
            context, worker.Heartbeats, sessions, start, method, _parts.Replica, _parts.Live, _parts.Server, worker.Loop)
        {
            Join = join,
            Merge = merge,
            Rescue = CreateRescue(),
            Pulled = worker.Start.Pulled is { } pulled ? CreatePulledJoin(pulled) : null,
            RelayCatchUp = worker.Relays is { } relays ? CreateCatchUp(relays) : null,

            // Workers often share a terminal, but only dpwa run shows their equal lines once.
            LogsPlan = worker.Start.Launcher is not null || worker.Start.Shard.Rank == 0,
        };
    }

    private PeerProbe CreateProbe()
    {
        var contact = new FirstContact(_parts.Context, _parts.Heartbeats, worker.Relays, worker.ExpectsContact, worker.NoteContact);
        return new PeerProbe(_parts.Context, _parts.Transport, _parts.Heartbeats, worker.Addresses, contact) { CheckKeys = CheckKeysAsync };
    }

    private ValueTask<string?> CheckKeysAsync(ProbedPeer[] peers) =>
        worker.Keys.JudgeAsync([.. peers.Select(peer => (_parts.Context.Peers.Find(peer.Id), peer.Pong.Failure))]);

    private LateJoin CreateJoin(MethodJoin? method, string? saver)
    {
        WorkerContext context = _parts.Context;
        CopyModel copy = method?.Copy ?? _parts.Transfer.CopyAsync;
        var copier = new JoinCopier(context, _parts.Transport, _parts.Ledgers, _parts.Decisions, _parts.Handover, Compatibility, copy);
        return new LateJoin(
            context, _parts.Transport, _parts.Heartbeats, _parts.Comparison, _parts.Ledgers, _parts.Handover, Compatibility, copier)
        {
            Saver = saver,
            RelayHasModel = worker.RelayHasModel,
            CatchesUpWith = method?.CatchesUpWith ?? (static _ => false),
            PlannedSteps = worker.Loop.Plan.Request?.StepsOfAll(context.Peers.WorkerCount),
        };
    }

    private PulledJoin CreatePulledJoin(PulledModel pulled) =>
        new(_parts.Context, _parts.Heartbeats, _parts.Ledgers, _parts.Handover, worker.Loop, _parts.Live.Parameters, pulled);

    private RelayCatchUp CreateCatchUp(RendezvousSessions relays) => new(
        _parts.Context, _parts.Transport, _parts.Heartbeats, _parts.Ledgers, _parts.Comparison, _parts.Policies, Compatibility, relays,
        _model.Method.CatchUpFrom);

    private WorkerState.Merging CreateMerging(EndRequest request)
    {
        WorkerContext context = _parts.Context;
        Heartbeats heartbeats = _parts.Heartbeats;
        TrainingSession session = worker.Sessions.Current;
        var members = new MergeMembers(heartbeats, request);
        var own = new OwnContribution(_parts.Replica, _parts.Policies, _model.Method.Residual);
        var judge = new ProfileJudge(context, members, _parts.Replica, _parts.Comparison, _parts.Decisions);
        var download = new FinalDownload(context, _parts.Transport, heartbeats, members, _parts.Transfer, _parts.Comparison);
        var average = new FinalAverage(
            context, _parts.Transport, heartbeats, members, _parts.Replica, _parts.Transfer, judge, own, download);
        var end = new EndProtocol(context, heartbeats, session.Watch, _parts.Ledgers, _model.Method, own, average, download, members);
        var report = new EndReport(context, heartbeats, _parts.Ledgers, _parts.Policies, worker.Loop, session.Data, end);
        return new WorkerState.Merging(end, report);
    }

    private PostMergeDuties CreateEndedRun(WorkerState.Merging merge, bool endsRun)
    {
        // The final model has no initial values in common with a peer's.
        _parts.Hashes.Initial = [];
        var offer = new FinalOffer(_parts.Context, _parts.Heartbeats, _parts.Replica, _parts.Live, _parts.Server, worker.Relays);
        return new PostMergeDuties(
            _parts.Context, _parts.Heartbeats, worker.Start, worker.Waiter, worker.Watch, merge.End, merge.Report, offer, CreateRescue(),
            endsRun);
    }

    private RescueCheckpoint CreateRescue() =>
        new(_parts.Context, _parts.Heartbeats, _parts.Replica, _parts.Handover, worker.Start, _parts.Live.Parameters);
}
