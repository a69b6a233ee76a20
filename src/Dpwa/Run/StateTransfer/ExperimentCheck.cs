using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;

namespace Dpwa.Run.StateTransfer;

/// <summary>Compares the fingerprints of a joining worker with those of the run, so that it continues no other experiment.</summary>
/// <remarks>
/// A user may change the program and start it under the name of an earlier run, whose model would then replace the new
/// one. To notice that, each worker has <see cref="Fingerprint"/> samples of its setup, such as its learning rates and
/// frozen weights. A join first calls <see cref="RefusalBy"/>, and then <see cref="Accept"/> if there is no refusal.
/// Differences that cause no refusal are logged, except for those of the batch.
/// </remarks>
internal sealed class ExperimentCheck(WorkerContext context, Heartbeats heartbeats, DataCheck data)
{
    public const string StartAnew = "To start anew, choose another name with 'dpwa run --run NAME'";

    private volatile Fingerprint[] _ownFingerprints = [];
    private volatile Fingerprint[] _runFingerprints = [];

    /// <summary>
    /// The fingerprints that later workers must match. Those of the run come first, because a program that has loaded a checkpoint no
    /// longer has all of its initial state.
    /// </summary>
    public Fingerprint[] Published => _runFingerprints is [] ? _ownFingerprints : _runFingerprints;

    /// <summary>The fingerprints in the checkpoint, which the program may load before its own are known.</summary>
    public Fingerprint[] Restored { get; set; } = [];

    /// <summary>Whether the program has loaded a checkpoint, by which its user has chosen to continue.</summary>
    public bool HasCheckpoint { get; set; }

    /// <summary>
    /// Whether differences can cause a refusal. They cannot without a join token, because the user has then listed the workers,
    /// and may want them to differ.
    /// </summary>
    private bool IsStrict => context.Options is { HasToken: true, Policies.ExperimentCheck: true } && !HasCheckpoint;

    /// <summary>Replaces the fingerprints of this worker.</summary>
    public void Set(IEnumerable<Fingerprint> own) =>
        _ownFingerprints = [.. own.Where(one => one.IsComparable).Take(Fingerprint.MaxCount)];

    /// <summary>Returns why this worker must not join a run; null if it may.</summary>
    public string? RefusalBy(Manifest run)
    {
        ILookup<FingerprintKind, string> differences = DifferencesFrom(run.Run.Fingerprints);
        if (IsRefused(differences))
        {
            string text = DescribeDifferences(differences);
            return $"it differs from that run in {text}. {StartAnew}. To continue from that run's weights, add --continue-anyway";
        }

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
        string text = DescribeDifferences(DifferencesFrom(run));
        if (text is not "")
            context.Log.Visible.Once("other experiment", text)?.ContinuesOtherExperiment(text);
        bool redefinesRun = text is not "" && !isLive && !IsStrict;
        _runFingerprints = redefinesRun ? [] : run;
    }

    private static string DescribeDifferences(ILookup<FingerprintKind, string> differences) =>
        string.Join(" and in ", differences.Where(kind => kind.Key != FingerprintKind.Batch).Select(kind => kind.First()));

    /// <summary>Compares the fingerprints that both sides have. Returns a text for each difference, grouped by kind.</summary>
    private ILookup<FingerprintKind, string> DifferencesFrom(Fingerprint[] run) => _ownFingerprints
        .Join(run, own => own.Key, theirs => theirs.Key, (own, theirs) => (own.Kind, Text: own.DifferenceFrom(theirs)))
        .Where(one => one.Text is not null)
        .ToLookup(one => one.Kind, one => one.Text!);

    private bool IsRefused(ILookup<FingerprintKind, string> differences) =>
        IsStrict && differences.Any(kind => kind.Key switch
        {
            // Workers may use different batch sizes, and a program may derive its learning rate from its batch size.
            FingerprintKind.Batch => false,
            FingerprintKind.LearningRate => !differences.Contains(FingerprintKind.Batch),

            // In a later run of a program, the frozen weights may be the result of an earlier run, which is not reproducible.
            FingerprintKind.FrozenWeights => heartbeats.Id.Number == 1,
            _ => true,
        });
}
