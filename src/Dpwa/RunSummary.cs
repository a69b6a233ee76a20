using Dpwa.Configuration;
using Dpwa.FinalMerge;

namespace Dpwa;

/// <summary>Specifies how a run ended, from the point of view of one worker.</summary>
public enum RunOutcome
{
    /// <summary>The workers have trained on all planned samples or steps, except those that the program has skipped.</summary>
    Completed,

    /// <summary>
    /// The workers finished a loop of their own, which did not use <c>Batches</c>.
    /// </summary>
    Finished,

    /// <summary>A worker called <c>Stop</c>, or its training framework stopped early; see <see cref="RunSummary.StoppedBy"/>.</summary>
    Stopped,

    /// <summary>
    /// Planned samples remain unread, because all live workers left their loops early or a worker with its own data set
    /// failed.
    /// </summary>
    Incomplete,

    /// <summary>This worker left without the final model, and the other workers continue.</summary>
    Left,

    /// <summary>The other workers ended the run while this one was away. The final merge throws instead, unless it was canceled.</summary>
    AlreadyEnded,
}

/// <summary>Specifies whether a worker's last model is included in the final mean, and if not, why.</summary>
public enum Contribution
{
    /// <summary>The model is included.</summary>
    Merged,

    /// <summary>The worker failed or left before the end. Its earlier exchanges still contributed to the other models.</summary>
    Gone,

    /// <summary>The worker was still training, or the saver could not reach it.</summary>
    NotCollected,

    /// <summary>The model was excluded because it was far behind the others.</summary>
    Stale,

    /// <summary>The model was excluded as an outlier.</summary>
    Outlier,

    /// <summary>
    /// The worker never joined the run. It did not start, or it has a different model or different training settings.
    /// </summary>
    Absent,

    /// <summary>
    /// The worker fell silent without exiting. If only its network failed, it may have finished the run too, and saved its own model.
    /// </summary>
    Silent,

    /// <summary>
    /// With sparse gossip, the updates that the worker has published are included, but not its last residual. The final merge takes only
    /// those of a few workers.
    /// </summary>
    Published,
}

/// <summary>
/// The work that one worker did in a run, including work before a restart. If the worker failed, its steps since its last
/// heartbeat are missing.
/// </summary>
/// <param name="Name">The name of the worker.</param>
/// <param name="Steps">The number of the worker's own optimizer steps, which the text of a summary calls updates.</param>
/// <param name="Samples">
/// The number of samples in those steps, or 0 if the loop did not use <c>Batches</c>.
/// </param>
/// <param name="Contribution">Whether the worker's last model is included in the final mean.</param>
public sealed record WorkerShare(string Name, long Steps, long Samples, Contribution Contribution)
{
    /// <summary>
    /// The number of processes or GPUs of the worker (<see cref="DpwaOptions.Ranks"/>), or 1 if the worker never joined.
    /// </summary>
    public int Ranks { get; init; } = 1;

    /// <summary>
    /// The number of bytes that the worker has sent in this run, as of its last heartbeat. Transfers through shared
    /// memory and the overhead of TCP and TLS are not included.
    /// </summary>
    public long BytesSent { get; init; }

    /// <summary>The name of the worker's machine, or an empty string if it is not known.</summary>
    public string Host { get; init; } = "";

    /// <summary>
    /// The time between the run's first step and its final model that the worker has spent outside its training loop: a late start,
    /// any absence, and the end.
    /// </summary>
    public TimeSpan IdleTime { get; init; }

    /// <summary>The approximate number of the worker's steps whose updates the final model lacks, in whole or in part.</summary>
    /// <remarks>
    /// With sparse gossip and other one-way methods, it counts ten steps, or more on a slow link, each time that the worker's unsent
    /// updates were lost: if it died, was restarted, copied a model, or was left out of the final mean. Without a plan, it also counts
    /// the steps that were discarded or whose messages have not arrived. With a plan, those are repeated. If the worker's upload was far
    /// slower than its peers', it counts the share of its steps that sparse gossip has discarded for that reason.
    /// </remarks>
    public long MissingSteps { get; init; }

    internal bool IsMissing => Contribution is not (Contribution.Merged or Contribution.Published);
}

/// <summary>
/// A summary of a run: how it ended, how many samples were read, and what the final model has of each worker.
/// </summary>
/// <remarks>
/// Samples are counted over all epochs.
/// </remarks>
public sealed record RunSummary
{
    /// <summary>The outcome of the run.</summary>
    public RunOutcome Outcome { get; init; }

    /// <summary>The name of the worker that called <c>Stop</c>, or null if none did.</summary>
    public string? StoppedBy { get; init; }

    /// <summary>The reason that was passed to <c>Stop</c>, or null if no worker stopped the run.</summary>
    public string? StopReason { get; init; }

    /// <summary>
    /// The number of samples that the run was to train on, or 0 if the loop did not use <c>Batches</c>.
    /// With per-worker data sets, the size of an absent worker's data set is estimated.
    /// </summary>
    public long PlannedSamples { get; init; }

    /// <summary>The number of planned samples that a worker has trained on; see also <see cref="MissingShare"/>.</summary>
    public long SamplesRead { get; init; }

    /// <summary>The estimated share of the training, from 0 to 1, that counts as done although the final model lacks its updates.</summary>
    public double MissingShare { get; init; }

    /// <summary>
    /// The number of planned samples that remain to be trained on, or null if Dpwa could not check which samples were read.
    /// </summary>
    public long? SamplesUnread => WhyCoverageIsUnknown is null && PlannedSamples >= SamplesRead ? PlannedSamples - SamplesRead : null;

    /// <summary>
    /// The reason why <see cref="SamplesRead"/> is only a count, which may include some samples several times and others never; null if
    /// Dpwa chose the samples and found no difference between the workers' data.
    /// </summary>
    public string? WhyCoverageIsUnknown { get; init; }

    /// <summary>The number of redundant reads: samples that two workers read, or that were read again after work was lost.</summary>
    /// <remarks>After a crash or a resume, it is a lower bound, because workers have not reported their last steps.</remarks>
    public long SamplesReadTwice { get; init; }

    /// <summary>The time that the saver has taken to compute the final model after all workers had finished training.</summary>
    public TimeSpan MergeTime { get; init; }

    /// <summary>The time after the <see cref="Duration"/> for which the saver has waited until the relay had the model.</summary>
    internal TimeSpan UploadTime { get; init; }

    /// <summary>
    /// The time from the start of the first worker to the final model. Under <c>dpwa run</c>, it includes the start of the program. After
    /// a resume, it includes the time up to the checkpoint.
    /// </summary>
    public TimeSpan Duration { get; init; }

    /// <summary>The part of <see cref="Duration"/> before the first step of any worker, such as for loading the model and data.</summary>
    public TimeSpan StartupTime { get; init; }

    /// <summary>
    /// The samples per second of the run, divided by those that its fastest worker would reach alone. It is null if workers have
    /// competed for a GPU or for cores, or if the run was too short to measure.
    /// </summary>
    /// <remarks>
    /// Each sample counts once, and the time runs from the first step to the final model. The worker's own rate leaves out the time
    /// inside Dpwa's calls. The ratio is no speed-up to the same loss, because steps in parallel are worth less than steps in a row.
    /// </remarks>
    public double? ThroughputRatio => Sharing.Competitors is [] ? Throughput?.Ratio : null;

    /// <summary>The mean training loss of the last 32 or more steps of all workers, or null if it is not known.</summary>
    public double? Loss { get; init; }

    /// <summary>The factor of the learning rate near the end of the run, or null if Dpwa has not scaled the optimizer.</summary>
    public double? LearningRateFactor { get; init; }

    /// <summary>The work of each worker, in rank order. Step and sample counts are available for at most 128 workers.</summary>
    public IReadOnlyList<WorkerShare> Workers { get; init; } = [];

    /// <summary>The name of the worker that saves the final model, or null if it is not known.</summary>
    public string? SavedBy { get; init; }

    /// <summary>
    /// The first path to which <see cref="MergeResult.Save"/> has written the final model, on the machine of <see cref="SavedBy"/>, or null
    /// until a write has returned.
    /// </summary>
    public string? SavedTo { get; init; }

    /// <summary>
    /// The unit of all sample counts: "samples"; "batches" if a sampler or the program forms the batches, so that Dpwa does not know their
    /// sizes; or "steps" if it sees no data.
    /// </summary>
    public string Unit { get; init; } = "samples";

    /// <summary>The comparison with the fastest worker; null if the run was too short, or this worker has no final model.</summary>
    internal Throughput? Throughput { get; init; }

    /// <summary>Whether this worker's link was so slow that a high throughput may not have helped the model.</summary>
    internal bool HasSlowLink { get; init; }

    internal ProcessorSharing Sharing { get; init; } = ProcessorSharing.None;

    /// <summary>Whether the world size is only an upper limit, as with a token, so that it is normal if some ranks never join.</summary>
    internal bool HasSpareRanks { get; init; }

    /// <summary>The workers that the final model should have included, but does not.</summary>
    internal IEnumerable<WorkerShare> Missed =>
        Workers.Where(worker => worker.Contribution == Contribution.Absent ? !HasSpareRanks : worker.IsMissing);

    /// <summary>The name under which a relay keeps the run, which may be empty; null if none does.</summary>
    internal string? KeptAs { get; init; }

    /// <summary>In the saver, its <see cref="MergeResult.RescueFile"/>.</summary>
    internal string? RescueFile { get; init; }

    /// <summary>Whether the program has tried to save the model, and has failed in every worker that could.</summary>
    internal bool HaveSavesFailed { get; init; }

    /// <summary>The outcome in one sentence.</summary>
    internal string Headline => Outcome switch
    {
        RunOutcome.Completed => $"The run is complete{(SamplesRead < PlannedSamples ? ", but some batches reached no step" : "")}.",
        RunOutcome.Finished => "The run has ended.",
        RunOutcome.Stopped => $"{StoppedBy} stopped the run{AtProgress}: {StopReason!.TrimEnd('.')}.{HowToContinue}",
        RunOutcome.Incomplete when WasShutDown => $"The run was stopped{AtProgress}.",
        RunOutcome.Incomplete => $"The run ended{AtProgress}, because {WhyIncomplete}.",
        RunOutcome.Left => $"This worker left the run{AtProgress}, without the final model.",
        _ => $"The run had already ended, and {SavedBy} had the final model.",
    };

    /// <summary>The mean factor of the learning rate in the saver's steps; null unless it has followed the slope.</summary>
    internal double? MeanLearningRateFactor { get; init; }

    /// <summary>Whether each worker has trained for epochs of its own data set.</summary>
    internal bool HasOwnData { get; init; }

    /// <summary>Whether samples are unread because a worker with its own data set is missing.</summary>
    internal bool HasLostOwnData => HasOwnData && Workers.Any(worker => worker.IsMissing);

    /// <summary>
    /// Whether this worker's loop ended because a complete model existed, but no worker that held that model could deliver
    /// it.
    /// </summary>
    internal bool HasLostFinalModel { get; init; }

    /// <summary>Whether this worker has trained with or after one that had other data, because the user has accepted that.</summary>
    internal bool HasMixedData { get; init; }

    /// <summary>The warning that a silent worker may have saved another model; null if no worker is silent.</summary>
    internal string? SilenceWarning
    {
        get
        {
            string[] names = [.. Workers.Where(worker => worker.Contribution == Contribution.Silent).Select(worker => worker.Name)];
            if (names.Length == 0)
                return null;
            return $"If only the network has failed, {Words.Workers(names)} may have finished the run too, and saved a different model.";
        }
    }

    /// <summary>Whether the run needs no more training. An incomplete one can be continued, unless its data are lost.</summary>
    internal bool IsFinal => Outcome switch
    {
        RunOutcome.Completed => true,
        RunOutcome.Finished => !IsLeaving,
        RunOutcome.Stopped => !IsLeaving && !IsSuspended,
        RunOutcome.Incomplete => !IsLeaving && HasLostOwnData,
        _ => false,
    };

    internal string ModelName => IsFinal ? "the final model" : "the unfinished model";

    /// <summary>Whether the run was stopped, for example by a time limit, and a job that loads its checkpoint continues it.</summary>
    internal bool IsSuspended { get; init; }

    /// <summary>Whether this worker has merged because it must shut down. A loop without a plan then only looks finished.</summary>
    internal bool IsLeaving { get; init; }

    /// <summary>Whether the run is incomplete only because it was told to shut down, which is no failure.</summary>
    internal bool WasShutDown =>
        this is { Outcome: RunOutcome.Incomplete, IsLeaving: true, HasLostOwnData: false, HasLostFinalModel: false };

    /// <summary>The steps, the accumulation and the factor in words; null if Dpwa has not changed the recipe.</summary>
    internal string? Recipe { get; init; }

    private string WhyIncomplete => this switch
    {
        { HasLostOwnData: true } => "the data of the missing workers was not fully read",
        { HasLostFinalModel: true } => "the workers that held the complete model exited before they could send it",
        _ => "all remaining workers left their training loops or were shut down",
    };

    private string HowToContinue => IsSuspended ? " To continue the run, resume from its last checkpoint." : "";

    private string AtProgress => PlannedSamples == 0 ? "" : FormattableString.Invariant(
        $" at {Math.Floor(100.0 * SamplesRead / PlannedSamples)} % of the planned training");

    /// <summary>Returns the summary as multi-line text, as <c>dpwa run --verbose</c> prints it.</summary>
    public override string ToString() => string.Join("\n  ", SummaryText.Lines(this));
}
