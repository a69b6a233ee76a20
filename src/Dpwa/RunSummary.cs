using System.Globalization;
using System.Text;

namespace Dpwa;

/// <summary>Specifies how a run ended, from the point of view of one worker.</summary>
public enum RunOutcome
{
    /// <summary>The final model was trained on all planned samples or steps.</summary>
    Completed,

    /// <summary>
    /// The workers finished a loop of their own, which did not use <c>Steps</c>, <c>Batches</c> or <c>OwnBatches</c>.
    /// </summary>
    Finished,

    /// <summary>A worker called <c>EndTraining</c>; see <see cref="RunSummary.StoppedBy"/>.</summary>
    Stopped,

    /// <summary>
    /// Planned samples remain unread, because all live workers left their loops early or a worker with its own data set
    /// failed.
    /// </summary>
    Incomplete,

    /// <summary>This worker left without the final model, and the other workers continue.</summary>
    Left,

    /// <summary>The other workers ended the run while this worker was disconnected or not running.</summary>
    AlreadyEnded,
}

/// <summary>Specifies whether a worker's last model is included in the final mean, and if not, why.</summary>
public enum Contribution
{
    /// <summary>The model is included.</summary>
    Merged,

    /// <summary>The worker failed or left before the end. Its earlier exchanges still contributed to the other models.</summary>
    Gone,

    /// <summary>The worker was still training, or the worker that computed the mean could not reach it.</summary>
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
}

/// <summary>
/// The work that one worker did in a run, including work before a restart. If the worker failed, its steps since its last
/// heartbeat are missing.
/// </summary>
/// <param name="Name">The name of the worker.</param>
/// <param name="Steps">The number of steps that the worker took.</param>
/// <param name="Samples">
/// The number of samples in those steps, or 0 if the loop did not use <c>Steps</c>, <c>Batches</c> or <c>OwnBatches</c>.
/// </param>
/// <param name="Contribution">Whether the worker's last model is included in the final mean.</param>
public sealed record WorkerShare(string Name, long Steps, long Samples, Contribution Contribution)
{
    /// <summary>
    /// The number of processes or GPUs of the worker (<see cref="DpwaOptions.Ranks"/>), or 1 if the worker never joined.
    /// </summary>
    public int Ranks { get; init; } = 1;

    /// <summary>
    /// The number of bytes that the worker has sent in this run since its last restart, as of its last heartbeat. Transfers through shared
    /// memory and the overhead of TCP and TLS are not included.
    /// </summary>
    public long BytesSent { get; init; }
}

/// <summary>
/// A summary of a run: how it ended, how many samples the final model was trained on, and how much work each worker did.
/// </summary>
/// <remarks>
/// Samples are counted over all epochs. <c>Steps</c> does not know your batches, so with it each step counts as one sample.
/// </remarks>
public sealed record RunSummary
{
    /// <summary>The maximum number of workers that <see cref="ToString"/> lists.</summary>
    private const int MaxListed = 16;

    /// <summary>The outcome of the run.</summary>
    public RunOutcome Outcome { get; init; }

    /// <summary>The name of the worker that called <c>EndTraining</c>, or null if none did.</summary>
    public string? StoppedBy { get; init; }

    /// <summary>The reason that was passed to <c>EndTraining</c>, or null if no worker stopped the run.</summary>
    public string? StopReason { get; init; }

    /// <summary>
    /// The number of samples that the run was to train on, or 0 if the loop did not use <c>Steps</c>, <c>Batches</c> or
    /// <c>OwnBatches</c>. With <c>OwnBatches</c>, the size of an absent worker's data set is estimated.
    /// </summary>
    public long PlannedSamples { get; init; }

    /// <summary>The number of planned samples that the final model was trained on.</summary>
    public long SamplesRead { get; init; }

    /// <summary>
    /// The number of planned samples that the final model was not trained on, or null if Dpwa could not check which samples were read.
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

    /// <summary>The time that this worker has spent in the final merge after all workers had finished training.</summary>
    public TimeSpan MergeTime { get; init; }

    /// <summary>The work of each worker, in rank order. Step and sample counts are available for at most 128 workers.</summary>
    public IReadOnlyList<WorkerShare> Workers { get; init; } = [];

    /// <summary>The name of the worker that saves the final model, or null if it is not known.</summary>
    public string? SavedBy { get; init; }

    /// <summary>
    /// The first path to which <see cref="MergeResult.Save"/> has written the final model, on the machine of <see cref="SavedBy"/>, or null
    /// until a write has returned.
    /// </summary>
    public string? SavedTo { get; init; }

    /// <summary>Whether the plan counts steps instead of samples.</summary>
    internal bool CountsSteps { get; init; }

    /// <summary>The outcome in one sentence.</summary>
    internal string Headline => Outcome switch
    {
        RunOutcome.Completed => "The run is complete.",
        RunOutcome.Finished => "The run has ended.",
        RunOutcome.Stopped => $"{StoppedBy} stopped the run{AtProgress}: {StopReason!.TrimEnd('.')}.",
        RunOutcome.Incomplete => $"The run ended{AtProgress}, because {WhyIncomplete}.",
        RunOutcome.Left => $"This worker left the run{AtProgress}, without the final model.",
        _ => $"The run had already ended, and {SavedBy} had the final model.",
    };

    /// <summary>Whether samples are unread because a worker with its own data set is missing.</summary>
    internal bool HasLostOwnData { get; init; }

    /// <summary>
    /// Whether this worker's loop ended because a complete model existed, but no worker that held that model could deliver
    /// it.
    /// </summary>
    internal bool HasLostFinalModel { get; init; }

    /// <summary>The warning that a silent worker may have saved another model; null if no worker is silent.</summary>
    internal string? SilenceWarning =>
        Workers.Where(worker => worker.Contribution == Contribution.Silent).Take(MaxListed).Select(worker => worker.Name).ToArray()
            is { Length: > 0 } names
            ? $"If only the network has failed, {string.Join(", ", names)} may have finished the run too, and saved a different model."
            : null;

    private long Unattributed => SamplesRead - Workers.Sum(worker => worker.Samples);

    private string WhyIncomplete =>
        HasLostOwnData ? "the data of the missing workers was not fully read"
        : HasLostFinalModel ? "the workers that held the complete model exited before they could send it"
        : "all remaining workers left their training loops or were shut down";

    private string AtProgress => PlannedSamples == 0 ? "" : Text(
        $" at {Math.Floor(100.0 * SamplesRead / PlannedSamples)} % of the planned training");

    /// <summary>Returns the summary as multi-line text, as it appears in the log.</summary>
    public override string ToString()
    {
        var text = new StringBuilder(Headline);
        if (Outcome is RunOutcome.Left or RunOutcome.AlreadyEnded)
            return text.ToString();
        AppendSamples(text);

        AppendWorkers(text);
        AppendUnattributed(text);
        if (MergeTime.TotalSeconds >= 10)
            text.Append(Text($"\n  The final merge took {MergeTime.TotalSeconds:N0} s."));
        if (SavedBy is not null)
            text.Append($"\n  {SavedBy} " + (SavedTo is null ? "saves the final model." : $"has saved the final model to {SavedTo}"));
        return text.Append(SilenceWarning is null ? "" : $"\n  {SilenceWarning}").ToString();
    }

    private static string Text(FormattableString text) => text.ToString(CultureInfo.InvariantCulture);

    private static string Counted(long count, string unit) => Text($"{count:N0} {unit}{(count == 1 ? ' ' : 's')}");

    private static string Sent(long bytes) => bytes < 1e9 ? Text($"{bytes / 1e6:0.0} MB sent") : Text($"{bytes / 1e9:N1} GB sent");

    private static string InWords(Contribution contribution) => contribution switch
    {
        Contribution.Merged => "included in the final model",
        Contribution.Gone => "exited before the end",
        Contribution.NotCollected => "left out: still training or unreachable",
        Contribution.Stale => "left out: its weights were stale",
        Contribution.Outlier => "left out as an outlier",
        Contribution.Silent => "left out: it stopped responding",
        _ => "never joined",
    };

    private void AppendSamples(StringBuilder text)
    {
        if (PlannedSamples == 0 && SamplesRead == 0)
            return;
        string done = PlannedSamples == 0 ? Text($"{SamplesRead:N0}") : Text($"{SamplesRead:N0} of {PlannedSamples:N0}");
        string why = WhyCoverageIsUnknown ?? "the end of the stream was not reached";
        string twice = Unattributed > 0 ? "" : Text($", {SamplesReadTwice:N0} read twice");
        text.Append(
            CountsSteps ? Text($"\n  Steps: {done} taken, {PlannedSamples - SamplesRead:N0} missing, {SamplesReadTwice:N0} extra")
            : SamplesUnread is { } unread ? Text($"\n  Samples: {done} read, {unread:N0} unread{twice}")
            : $"\n  Samples: {done} counted; coverage is unknown, because {why}");
    }

    /// <summary>If there are many workers, those that are missing in the result are listed first.</summary>
    private void AppendWorkers(StringBuilder text)
    {
        bool hasSamples = PlannedSamples + SamplesRead > 0 && !CountsSteps, hasIslands = Workers.Any(worker => worker.Ranks > 1);
        bool hasTraffic = Workers.Any(worker => worker.BytesSent >= 100_000);
        double all = Math.Max(1, Workers.Sum(worker => hasSamples ? worker.Samples : worker.Steps));
        string[][] rows =
        [
            .. Workers.OrderBy(worker => Workers.Count > MaxListed && worker.Contribution == Contribution.Merged).Take(MaxListed)
                .Select(worker => new[]
                {
                    worker.Name, hasIslands && worker.Contribution != Contribution.Absent ? Counted(worker.Ranks, "rank") : "",
                    Counted(worker.Steps, "step"), hasSamples ? Counted(worker.Samples, "sample") : "",
                    Text($"{100 * (hasSamples ? worker.Samples : worker.Steps) / all:0} %"), hasTraffic ? Sent(worker.BytesSent) : "",
                    InWords(worker.Contribution),
                }),
        ];
        foreach (string[] row in rows)
        {
            IEnumerable<string> numbers = Enumerable.Range(1, 5).Select(i => row[i].PadLeft(Width(i))).Where(cell => cell.Length > 0);
            text.Append(CultureInfo.InvariantCulture, $"\n  {row[0].PadRight(Width(0))}  {string.Join("  ", numbers)}  {row[^1]}");
        }

        if (Workers.Count > MaxListed)
            text.Append(Text($"\n  and {Workers.Count - MaxListed:N0} more workers"));

        int Width(int column) => rows.Max(row => row[column].Length);
    }

    /// <summary>Explains why the counts of the workers add up to less than the total, as they can after a resume.</summary>
    private void AppendUnattributed(StringBuilder text)
    {
        if (Unattributed <= 0 || Workers.Count > MaxListed)
            return;
        string unit = CountsSteps ? "steps" : "samples";
        text.Append(Text($"\n  The total also includes {Unattributed:N0} {unit} from before the run was resumed or a worker exited."));
    }
}
