using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.StateTransfer;

namespace Dpwa.Join;

/// <summary>Holds the fingerprints of this worker, and compares them with those of a run whose model it would continue.</summary>
/// <remarks>
/// A user may change the program and start it under the name of an earlier run, whose model would then replace the new
/// one. To notice that, each worker has <see cref="Fingerprint"/> samples of its setup, such as its learning rates,
/// frozen weights and data. A join first calls <see cref="RefusalBy"/>, and then <see cref="Accept"/> if there is no refusal.
/// From <see cref="Declare"/> on, <see cref="PeerExperiments"/> makes the same comparison with each live peer.
/// </remarks>
internal sealed class ExperimentCheck(WorkerContext context, Heartbeats heartbeats)
{
    /// <summary>Below this fraction of its plan, a run whose model is lost may begin again.</summary>
    private const double MinKeptProgress = 0.05;

    public const string StartAnew = "To start anew, choose another name with 'dpwa run --run NAME'";

    /// <summary>The most fields of the data that are compared, so that the other fingerprints have room.</summary>
    private const int MaxFields = 16;

    private Fingerprint[] _program = [];
    private Fingerprint[] _data = [];
    private volatile Fingerprint[] _ownFingerprints = FingerprintsOf(context.Options);
    private volatile Fingerprint[] _runFingerprints = [];

    /// <summary>
    /// The fingerprints that later workers must match. Those of the run come first, because a program that has loaded a checkpoint no
    /// longer has all of its initial state. A worker that only takes part because its check is off does not define the run.
    /// </summary>
    public Fingerprint[] Published
    {
        get
        {
            if (_runFingerprints is not [])
                return _runFingerprints;

            // A peer would take the engine's few fingerprints for all that the run has, although the program's are still to come.
            if (!KnowsProgram && heartbeats.Experiments.Own is null)
                return [];
            Fingerprint[] own = AcceptsOtherData ? WithoutData(_ownFingerprints) : _ownFingerprints;
            return heartbeats.Experiments.EnforcedByPeer?.Fingerprints ?? own;
        }
    }

    /// <summary>The fingerprints for a new checkpoint. Until this worker publishes any, it passes on those that it has loaded.</summary>
    public Fingerprint[] ForCheckpoint => Published is [] ? Restored : Published;

    /// <summary>The fingerprints in the checkpoint, which the program may load before its own are known.</summary>
    public Fingerprint[] Restored { get; set; } = [];

    /// <summary>Whether the program has loaded a checkpoint, by which its user has chosen to continue.</summary>
    public bool HasCheckpoint { get; set; }

    /// <summary>Knows which checkpoint that is.</summary>
    public RollbackCheck Rollback { get; } = new(context);

    /// <summary>Whether an adapter has sampled the program's optimizer and model.</summary>
    public bool KnowsProgram { get; private set; }

    /// <summary>Whether a run's description can refuse this worker. With a checkpoint, only a live peer can.</summary>
    private bool IsStrict => context.Options.Policies.ExperimentCheck && !HasCheckpoint;

    private int Training => heartbeats.Id.Number;

    private bool AcceptsOtherData => !context.Options.Policies.DataCheck;

    public static Fingerprint[] WithoutData(Fingerprint[] fingerprints) => [.. fingerprints.Where(one => !one.IsData)];

    /// <summary>Returns true if a run with this part of its plan must not begin again by accident; otherwise, false.</summary>
    public static bool IsWorthKeeping(double progress) => progress >= MinKeptProgress;

    /// <summary>Replaces the fingerprints of the program's optimizer and model.</summary>
    public void Set(IEnumerable<Fingerprint> program)
    {
        _program = [.. program.Where(one => one.IsComparable)];
        KnowsProgram = true;
        UpdateOwn();
    }

    /// <summary>Replaces the fingerprints of the data that the workers divide.</summary>
    public void SetData(IEnumerable<DataField> fields)
    {
        _data = [.. DataField.FingerprintsOf([.. fields]).Where(one => one.IsComparable).Take(MaxFields)];
        UpdateOwn();
    }

    /// <summary>Lets the peers compare their experiments with this one. Call it before this worker exchanges weights.</summary>
    public void Declare()
    {
        if (heartbeats.Experiments.Own is not null)
            return;
        heartbeats.Experiments.Own = ExperimentForPeers();
        Warn(DifferencesFrom([.. Restored.Where(one => one.IsData)]));
    }

    /// <summary>Returns true if the experiment of a manifest is incompatible with this worker's; otherwise, false.</summary>
    public bool ConflictsWith(Manifest run) =>
        context.Options.Policies.ExperimentCheck && DifferencesFrom(run.Run.Fingerprints).AreIncompatible(Training, AcceptsOtherData);

    /// <summary>Returns why this worker must not join a run; null if it may.</summary>
    public string? RefusalBy(Manifest run)
    {
        if (RefusalForDifferences(run) is { } refusal)
            return refusal;
        bool isSuspended = run.IsOrphaned && run.Run.Members.Stop is { Suspends: true };
        return isSuspended ? RefusalBySuspendedRun(run.Run.Origin, "continue from the relay's model") : null;
    }

    /// <summary>Returns why the loaded checkpoint does not belong on this worker's base model; null if it does, or there is none.</summary>
    public string? RefusalByCheckpoint()
    {
        ExperimentDifferences differences = DifferencesFrom([.. Restored.Where(one => one.Kind == FingerprintKind.FrozenWeights)]);
        if (!context.Options.Policies.ExperimentCheck || !differences.HasOtherBase(Training))
            return null;
        return ExperimentRefusal.Explain("its checkpoint", differences, Training, context.Options);
    }

    /// <summary>Returns why this worker must not train in a suspended run that has no workers; null if it may.</summary>
    /// <remarks>
    /// Dpwa cannot tell a time limit from a callback that is content with the model. A job that loads the run's checkpoint means to
    /// go on. Any other may only be a late machine, which would overwrite the result.
    /// </remarks>
    /// <param name="origin">The checkpoint from which the run began, which every machine loads; 0 if there is none or unknown.</param>
    /// <param name="otherwise">What the worker would do without this check.</param>
    public string? RefusalBySuspendedRun(ulong origin, string otherwise)
    {
        bool resumesRun = Rollback.HasOwnCheckpoint && !Rollback.HasLoaded(origin);
        if (resumesRun || !context.Options.Policies.ExperimentCheck)
            return null;
        string anew = context.Options.HasToken ? $". {StartAnew}" : "";
        return "that run was stopped before its end, for example by a time limit, and the program has loaded none of its checkpoints. "
            + $"Resume from its last checkpoint, or add --continue-anyway to {otherwise}. "
            + $"If only another machine has the checkpoint, start that one first{anew}{ExperimentRefusal.WithoutLauncher}";
    }

    /// <summary>Returns why a run's final model does not belong in this program's model; null if it does.</summary>
    public string? RefusalByOtherBase(Fingerprint[] run)
    {
        string difference = DifferencesFrom([.. run.Where(one => one.DefinesModel)]).Describe();
        if (difference is "" || !context.Options.Policies.ExperimentCheck)
            return null;
        return $"it differs from that run in {difference}. Use the base model and the adapter settings with which the run has trained";
    }

    /// <summary>Returns why this worker must not begin a run again whose model it has not got; null if it may.</summary>
    public string? RefusalByLostProgress()
    {
        if (!IsStrict)
            return null;
        return "that run has already made progress, but no peer or relay has its model, and the program has loaded no checkpoint. "
            + "To continue, let the program resume from its last checkpoint. If only another machine has that, start that one first. "
            + "To train again from the beginning, which may overwrite the run's files, add --continue-anyway";
    }

    /// <summary>Continues a run with these fingerprints, and warns of any differences.</summary>
    /// <remarks>A user who chooses to continue with differences redefines the run, unless it has live workers.</remarks>
    public void Accept(Fingerprint[] run, bool isLive)
    {
        ExperimentDifferences differences = DifferencesFrom(run);
        Warn(differences);
        if (run is [] || (!isLive && !IsStrict && differences.Describe() is not ""))
        {
            _runFingerprints = [];
            return;
        }

        // A run of an earlier release lacks some fingerprints. Unlike settings, these do not change when a checkpoint is loaded.
        IEnumerable<Fingerprint> constant = _program.Where(one => one.Kind == FingerprintKind.FrozenWeights);
        IEnumerable<Fingerprint> kept = !isLive && differences.HasOtherData ? WithoutData(run) : run;
        if (!AcceptsOtherData)
            constant = constant.Concat(_data);
        _runFingerprints = [.. kept.UnionBy(constant, one => one.Key).Take(Fingerprint.MaxCount)];
    }

    /// <summary>Returns the fingerprints that every worker has, whatever its adapter. A larger island has a larger batch.</summary>
    private static Fingerprint[] FingerprintsOf(DpwaOptions options) =>
    [
        Fingerprint.OfSetting("lr_factor", options.LearningRateFactor),
        new Fingerprint(FingerprintKind.Batch, "ranks", [options.Ranks]),
    ];

    private void UpdateOwn()
    {
        _ownFingerprints = [.. FingerprintsOf(context.Options).Concat(_data).Concat(_program).Take(Fingerprint.MaxCount)];
        if (heartbeats.Experiments.Own is not null)
            heartbeats.Experiments.Own = ExperimentForPeers();
    }

    private string? RefusalForDifferences(Manifest run)
    {
        // With a checkpoint, the user has chosen to continue with other settings or data. The run's weights fit no other base model.
        ExperimentDifferences differences = DifferencesFrom(run.Run.Fingerprints);
        if (!ConflictsWith(run) || (HasCheckpoint && !differences.HasOtherBase(Training)))
            return null;
        return ExperimentRefusal.Explain("that run", differences, Training, context.Options);
    }

    private void Warn(ExperimentDifferences differences)
    {
        if (differences.HasOtherData)
            heartbeats.Experiments.HasMixedData = true;
        if (differences.Describe() is { Length: > 0 } text)
            context.Log.Once("other experiment", text)?.ContinuesOtherExperiment(text);
    }

    private ExperimentDifferences DifferencesFrom(Fingerprint[] run) => new(_ownFingerprints, run);

    private Experiment ExperimentForPeers()
    {
        IEnumerable<Fingerprint> fingerprints = _ownFingerprints;
        if (Restored is not [] && DifferencesFrom(WithoutData(Restored)).IsEmpty)
        {
            // The checkpoint knows the initial settings that loading it has overwritten.
            IEnumerable<Fingerprint> restored = WithoutData(Restored).Where(one => one.IsComparable);
            fingerprints = _data.Concat(restored).UnionBy(fingerprints, one => one.Key).Take(Fingerprint.MaxCount);
        }

        return new Experiment([.. fingerprints], context.Options.Policies.ExperimentCheck, AcceptsOtherData);
    }
}
