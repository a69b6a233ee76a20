using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Join;

/// <summary>Describes this worker's run to others, and makes this worker continue a run that another source describes.</summary>
/// <remarks>
/// Weights alone are not enough to continue a run. Peers, relays and checkpoints all provide the rest as a
/// <see cref="RunDescription"/>, which <see cref="Describe"/> creates and <see cref="Apply"/> takes over. The program's
/// own state travels in it as text that the engine does not interpret. The adapter provides that text with
/// <see cref="Publish"/>, and collects what has arrived with <see cref="Take"/>. A background fetch may deliver text at
/// any time, so it is handed over atomically.
/// </remarks>
internal sealed class Handover(WorkerContext context, ITransport transport, Heartbeats heartbeats, ReplicaLedgers ledgers)
{
    /// <summary>The maximum length of a <see cref="ProgramPart"/>.</summary>
    private const int MaxPartLength = 1 << 20;

    /// <summary>The text that this worker passes on, indexed by <see cref="ProgramPart"/>.</summary>
    private readonly string[] _ownParts = ["", ""];

    /// <summary>The text that the program has yet to take, with the same indices.</summary>
    private readonly string?[] _receivedParts = [null, null];

    public ExperimentCheck Experiment { get; } = new(context, heartbeats);

    public RollbackCheck Rollback => Experiment.Rollback;

    /// <summary>The latest training that the relay or a restarted command knows of, until it has been checked; otherwise, 0.</summary>
    public byte LatestTraining { get; set; }

    /// <summary>Returns the <see cref="RunDescription.ProgramSteps"/> of this worker's program.</summary>
    public required Func<long> ProgramSteps { get; init; }

    /// <summary>This worker, as its checkpoints name it.</summary>
    public CheckpointSource Source => new(Rollback.Scope, heartbeats.Id.Number, heartbeats.View.Self.Rank);

    /// <summary>Whether a live peer's description is worth a round trip. A bare loop without a token has no use for it.</summary>
    public bool NeedsDescription =>
        context.Options.HasToken || Experiment.KnowsProgram || _ownParts[(int)ProgramPart.Schedules] is not "";

    public bool HasSchedules => Volatile.Read(ref _receivedParts[(int)ProgramPart.Schedules]) is not null;

    /// <summary>Sets a part of the program's state. One that is too large is not passed on.</summary>
    public void Publish(ProgramPart part, string text) =>
        Volatile.Write(ref _ownParts[(int)part], text.Length <= MaxPartLength ? text : "");

    /// <summary>Returns the part that has arrived since the last call, which is untrusted; null if none has.</summary>
    public string? Take(ProgramPart part) => Interlocked.Exchange(ref _receivedParts[(int)part], null);

    /// <summary>Returns the description of this worker's run.</summary>
    /// <param name="isForCheckpoint">true to leave out what the program saves itself, and the identity of a run that cannot resume.</param>
    public RunDescription Describe(bool isForCheckpoint = false)
    {
        Fingerprint[] fingerprints = isForCheckpoint ? Experiment.ForCheckpoint : Experiment.Published;
        var run = new RunDescription(heartbeats.Header, heartbeats.Lifetime.Counts(), fingerprints) { Origin = Rollback.Origin };

        // A training that begins from the checkpoint of a final model is a new run, which may well have other data.
        if (isForCheckpoint && run.Header.Run.Precedence == RunPrecedence.Ended)
            run = run with { Fingerprints = ExperimentCheck.WithoutData(fingerprints) };
        if (isForCheckpoint)
            return run with { Header = run.Header.Run.IsResumable ? run.Header : default };
        return run with
        {
            Members = run.Members with { MainState = heartbeats.View.MainState },
            Schedules = _ownParts[(int)ProgramPart.Schedules],
            History = _ownParts[(int)ProgramPart.History],
            ProgramSteps = ProgramSteps(),
        };
    }

    /// <summary>Continues a run.</summary>
    /// <param name="run">Its description.</param>
    /// <param name="isLive">true if it has workers, whose heartbeats tell its ID, its age and its end.</param>
    /// <param name="hasWeights">false if this worker keeps its own weights, and so its own schedules.</param>
    public void Apply(RunDescription run, bool isLive, bool hasWeights = true)
    {
        heartbeats.Lifetime.Restore(run.Members);
        Receive(ProgramPart.History, run.History);
        if (hasWeights)
            Receive(ProgramPart.Schedules, run.Schedules);
        if (hasWeights || Rollback.Origin == 0)
            Rollback.Origin = run.Origin;
        if (isLive)
            return;

        // The run has no workers whose heartbeats could tell its ID, its age and its end, so these come from the description.
        uint resumedId = run.Header.Run.IsResumable ? run.Header.Run.Value : 0;
        heartbeats.Lifetime.Resume(resumedId, run.Members.Age);
        ledgers.Final = run.Members.Entries.Select(one => one.Entry.Announced).FirstOrDefault();
        if (run.Members.Stop is { Suspends: false } stop)
            heartbeats.Publish(stop);
    }

    /// <summary>Fetches the schedules and the origin of a peer whose model has replaced a stale one, in the background.</summary>
    public void BeginFetch(ulong id)
    {
        bool isNeeded = _ownParts[(int)ProgramPart.Schedules] is not "" || context.Peers.Relay is { Keeps: true };
        if (!isNeeded || context.Peers.Record(id) is not { } peer)
            return;
        context.RunInBackground(async () =>
        {
            (_, Manifest? manifest) = await Manifest.FetchAsync(transport, peer).ConfigureAwait(false);
            if (manifest is null)
                return;
            RunDescription run = manifest.Run;
            Receive(ProgramPart.Schedules, run.Schedules);
            if (run.Origin != 0)
                Rollback.Origin = run.Origin;
        });
    }

    private void Receive(ProgramPart part, string? text)
    {
        if (string.IsNullOrEmpty(text))
            return;
        Publish(part, text);
        Volatile.Write(ref _receivedParts[(int)part], text);
    }
}
