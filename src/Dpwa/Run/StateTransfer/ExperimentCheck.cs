using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;

namespace Dpwa.Run.StateTransfer;

/// <summary>Compares the fingerprints of a joining worker with those of the run, so that it continues no other experiment.</summary>
internal sealed class ExperimentCheck(WorkerContext context, Heartbeats heartbeats)
{
    public const string StartAnew = "To start anew, choose another name with 'dpwa run --run NAME'";

    private volatile Fingerprint[] _own = [], _run = [];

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

    public bool Admits(Fingerprint[] run) => !IsRefused(DifferencesFrom(run));

    /// <summary>Returns why this worker must not join a run. If it may, returns null, and warns of any differences.</summary>
    /// <remarks>A user who chooses to continue with differences redefines the run, unless it has live workers.</remarks>
    public string? Judge(Fingerprint[] run, bool isLive)
    {
        ILookup<FingerprintKind, string> found = DifferencesFrom(run);
        string text = string.Join(" and in ", found.Where(kind => kind.Key != FingerprintKind.Batch).Select(kind => kind.First()));
        if (IsRefused(found))
            return $"it differs from that run in {text}. {StartAnew}. To continue from that run's weights, add --continue-anyway";
        if (text is not "")
            context.Log.Visible.Once("other experiment", text)?.ContinuesOtherExperiment(text);
        _run = text is "" || isLive || IsStrict ? run : [];
        return null;
    }

    private ILookup<FingerprintKind, string> DifferencesFrom(Fingerprint[] run) => _own
        .Join(run, own => own.Key, theirs => theirs.Key, (own, theirs) => (own.Kind, Text: own.DifferenceFrom(theirs)))
        .Where(one => one.Text is not null)
        .ToLookup(one => one.Kind == FingerprintKind.FloatData ? FingerprintKind.ExactData : one.Kind, one => one.Text!);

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
