using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;

namespace Dpwa.Run.StateTransfer;

/// <summary>Compares the fingerprints of a joining worker with those of the run, so that it continues no other experiment.</summary>
internal sealed class ExperimentCheck(WorkerContext context, Heartbeats heartbeats, DataCheck data)
{
    public const string StartAnew = "To start anew, choose another name with 'dpwa run --run NAME'";

    private volatile Fingerprint[] _own = [];
    private volatile Fingerprint[] _run = [];

    /// <summary>
    /// The fingerprints that later workers must match. Those of the run come first, because a program that has loaded a checkpoint no
    /// longer has all of its initial state.
    /// </summary>
    public Fingerprint[] Published => _run is [] ? _own : _run;

    /// <summary>The fingerprints in the checkpoint, which the program may load before its own are known.</summary>
    public Fingerprint[] Restored { get; set; } = [];

    /// <summary>Whether the program has loaded a checkpoint, by which its user has chosen to continue.</summary>
    public bool HasCheckpoint { get; set; }

    /// <summary>Without a token, the user has listed the workers, and may mean them to differ.</summary>
    private bool IsStrict => context.Options is { HasToken: true, Policies.ExperimentCheck: true } && !HasCheckpoint;

    /// <summary>Replaces the fingerprints of this worker.</summary>
    public void Set(IEnumerable<Fingerprint> own) => _own = [.. own.Where(one => one.IsComparable).Take(Fingerprint.MaxCount)];

    /// <summary>Returns why this worker must not join a run; null if it may.</summary>
    public string? RefusalBy(Manifest run)
    {
        ILookup<FingerprintKind, string> found = DifferencesFrom(run.Run.Fingerprints);
        if (IsRefused(found))
            return $"it differs from that run in {InWords(found)}. {StartAnew}. To continue from that run's weights, add --continue-anyway";
        if (!IsStrict || !data.IsNewTo(run.Run))
            return null;

        const string difference = "it differs from that run in its data or their order";
        const string cause = "If the experiment is the same, and only a date in a chat template or the packing has changed";
        if (run.Offer.IsFinal)
            return $"{difference}, and that run has ended. {StartAnew}. {cause}, add --continue-anyway to save that run's final model";
        if (run is { IsOrphaned: true, WasStoppedByUser: true })
            return $"{difference}, and that run was stopped with Ctrl-C or 'dpwa stop'. {StartAnew}. {cause}, add --continue-anyway";

        // The same command can produce other data on another day or machine, and an unattended run must not die out for that.
        return null;
    }

    /// <summary>Continues a run with these fingerprints, and warns of any differences.</summary>
    /// <remarks>A user who chooses to continue with differences redefines the run, unless it has live workers.</remarks>
    public void Accept(Fingerprint[] run, bool isLive)
    {
        string text = InWords(DifferencesFrom(run));
        if (text is not "")
            context.Log.Visible.Once("other experiment", text)?.ContinuesOtherExperiment(text);
        bool redefinesRun = text is not "" && !isLive && !IsStrict;
        _run = redefinesRun ? [] : run;
    }

    private static string InWords(ILookup<FingerprintKind, string> found) =>
        string.Join(" and in ", found.Where(kind => kind.Key != FingerprintKind.Batch).Select(kind => kind.First()));

    private ILookup<FingerprintKind, string> DifferencesFrom(Fingerprint[] run) => _own
        .Join(run, own => own.Key, theirs => theirs.Key, (own, theirs) => (own.Kind, Text: own.DifferenceFrom(theirs)))
        .Where(one => one.Text is not null)
        .ToLookup(one => one.Kind, one => one.Text!);

    private bool IsRefused(ILookup<FingerprintKind, string> found) =>
        IsStrict && found.Any(kind => kind.Key switch
        {
            FingerprintKind.Batch => false,
            FingerprintKind.LearningRate => !found.Contains(FingerprintKind.Batch),

            // An earlier training of the program may have produced them, and no two trainings end alike.
            FingerprintKind.FrozenWeights => heartbeats.Id.Number == 1,
            _ => true,
        });
}
