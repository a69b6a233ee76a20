using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Replication;
using Dpwa.Storage;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>The trainings of one worker, which follow each other on the same connections.</summary>
internal sealed class SessionSequence
{
    private readonly WorkerContext _context;
    private readonly Heartbeats _heartbeats;
    private readonly ReplicaLedgers _ledgers;
    private readonly StateStore? _store;
    private volatile TrainingSession _current;

    public SessionSequence(WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, StateStore? store)
    {
        _context = context;
        _heartbeats = heartbeats;
        _ledgers = ledgers;
        _store = store;
        Role = new MainRole(context, heartbeats);
        _current = NewSession(NewDataCheck(), isFirst: true);
    }

    public TrainingSession Current => _current;

    /// <summary>The role of the main process. It outlasts a session, as an experiment tracker does.</summary>
    public MainRole Role { get; }

    /// <summary>Begins the next session if the current one has ended: a new run, or the one that this worker has only left.</summary>
    public void BeginNextIfEnded()
    {
        if (_current.Ended is not { } ended)
            return;

        ended.Supersede();
        if (ended.EndsRun)
            _heartbeats.BeginNextRun();
        else
            ended.End.Apply(EndEvent.Rejoined);

        TrainingSession next = NewSession(ended.EndsRun ? NewDataCheck() : _current.Data, isFirst: false);
        next.LastSaver = ended.OtherSaver;
        _current = next;
        next.State = new WorkerState.Starting();
        ended.End.DropLateUpdates();
    }

    private DataCheck NewDataCheck() => new(_context, _heartbeats, _ledgers);

    private TrainingSession NewSession(DataCheck data, bool isFirst) =>
        new(_context, data, new EndWatch(_context, _heartbeats, data, Role, _store, mayHaveEnded: isFirst));
}
