using System.Globalization;
using System.Text;

namespace Dpwa;

/// <summary>The way in which a run has ended, as one worker has seen it.</summary>
public enum RunOutcome
{
    /// <summary>The final model has trained on every sample of the plan.</summary>
    Completed,

    /// <summary>The program has no plan, and its workers have finished.</summary>
    Finished,

    /// <summary>A worker has stopped the run for all; see <see cref="RunSummary.StoppedBy"/>.</summary>
    Stopped,

    /// <summary>All live workers have finished before the end of the plan, or a worker with its own data has died.</summary>
    Incomplete,

    /// <summary>This worker has left without the final model, and the others go on.</summary>
    Left,

    /// <summary>The other workers had ended the run and saved its model while this one was away.</summary>
    AlreadyEnded,
}

/// <summary>The part that a worker's last model has in the result.</summary>
public enum Contribution
{
    /// <summary>It is in the final mean.</summary>
    Merged,

    /// <summary>It is not, because the worker had died or left. Its earlier exchanges are in the other models.</summary>
    Gone,

    /// <summary>It is not, because the worker still trained, or the worker that computed the mean could not reach it.</summary>
    NotCollected,

    /// <summary>It is not, because it lagged far behind.</summary>
    Stale,

    /// <summary>It is not, because it was an outlier.</summary>
    Outlier,

    /// <summary>The worker has never been heard of: it has not started, or it has another model or other terms.</summary>
    Absent,
}

/// <summary>
/// The work of one worker in a run, including that before a restart. Of a worker that died, the last second may be missing.
/// </summary>
/// <param name="Name">The name of the worker.</param>
/// <param name="Steps">The number of steps that it has taken.</param>
/// <param name="Samples">The number of samples in them; 0 without a plan.</param>
/// <param name="Contribution">The part that its last model has in the result.</param>
public sealed record WorkerShare(string Name, long Steps, long Samples, Contribution Contribution)
{
    /// <summary>The size of the worker; see <see cref="DpwaOptions.Ranks"/>. It is 1 for a worker that has never been heard of.</summary>
    public int Ranks { get; init; } = 1;
}

/// <summary>
/// The account of a run: how it has ended, which samples its model contains, and what each worker has done. Samples are counted through all
/// epochs. With <c>Steps</c>, which does not know the batches, each step counts as one sample.
/// </summary>
public sealed record RunSummary
{
    /// <summary>The maximum number of workers that <see cref="ToString"/> lists.</summary>
    private const int MaxListed = 16;

    /// <summary>The way in which the run has ended.</summary>
    public RunOutcome Outcome { get; init; }

    /// <summary>The worker that has stopped the run; null if none has.</summary>
    public string? StoppedBy { get; init; }

    /// <summary>The reason that it has given; null if no worker has stopped the run.</summary>
    public string? StopReason { get; init; }

    /// <summary>The number of samples in the plan; 0 without one. With own data, those of an absent worker are estimated.</summary>
    public long PlannedSamples { get; init; }

    /// <summary>The number of these samples that the final model has trained on.</summary>
    public long SamplesRead { get; init; }

    /// <summary>The number of samples of the plan that the final model lacks.</summary>
    public long SamplesUnread => PlannedSamples - SamplesRead;

    /// <summary>The number of samples that the workers have read beyond these: by two of them, or again after work was lost.</summary>
    public long SamplesReadTwice { get; init; }

    /// <summary>The workers, by rank. A cluster of more than 128 has the counts of only so many.</summary>
    public IReadOnlyList<WorkerShare> Workers { get; init; } = [];

    /// <summary>The worker that saves or has saved the final model; null if this worker does not know.</summary>
    public string? SavedBy { get; init; }

    /// <summary>The file or folder on that worker's machine; null until it is known from <see cref="MergeResult.SavePath"/>.</summary>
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
        RunOutcome.Left => $"This worker has left the run{AtProgress}, without the final model.",
        _ => $"The run had already ended, and {SavedBy} has saved its model.",
    };

    /// <summary>Whether own data are unread because of a worker that is not there.</summary>
    internal bool HasLostOwnData { get; init; }

    /// <summary>Whether a complete model has ended this worker's loop, but none of the workers that held it could deliver it.</summary>
    internal bool HasLostFinalModel { get; init; }

    private string WhyIncomplete =>
        HasLostOwnData ? "the own data of missing workers stay unread"
        : HasLostFinalModel ? "the workers with the complete model were gone before they had passed it on"
        : "all live workers had left their loops or were shut down";

    private string AtProgress => PlannedSamples == 0 ? "" : Text($" at {Math.Floor(100.0 * SamplesRead / PlannedSamples)} % of its plan");

    /// <summary>Returns the summary as it is printed, in several lines.</summary>
    public override string ToString()
    {
        var text = new StringBuilder(Headline);
        if (Outcome is RunOutcome.Left or RunOutcome.AlreadyEnded)
            return text.ToString();
        if (PlannedSamples > 0)
        {
            text.Append(CountsSteps
                ? Text($"\n  Steps: {SamplesRead:N0} of {PlannedSamples:N0} taken, {SamplesUnread:N0} missing, {SamplesReadTwice:N0} extra")
                : Text($"\n  Samples: {SamplesRead:N0} of {PlannedSamples:N0} read, {SamplesUnread:N0} unread, ")
                    + Text($"{SamplesReadTwice:N0} read twice"));
        }

        AppendWorkers(text);
        if (SavedBy is not null)
            text.Append(SavedTo is null ? $"\n  {SavedBy} saves the final model." : $"\n  {SavedBy} saves the final model to {SavedTo}.");
        return text.ToString();
    }

    private static string Text(FormattableString text) => text.ToString(CultureInfo.InvariantCulture);

    private static string Counted(long count, string unit) => Text($"{count:N0} {unit}{(count == 1 ? ' ' : 's')}");

    private static string InWords(Contribution contribution) => contribution switch
    {
        Contribution.Merged => "in the final model",
        Contribution.Gone => "gone before the end",
        Contribution.NotCollected => "left out: still training, or out of reach",
        Contribution.Stale => "left out: its weights were stale",
        Contribution.Outlier => "left out as an outlier",
        _ => "never took part",
    };

    /// <summary>If there are many workers, those that are missing in the result are listed first.</summary>
    private void AppendWorkers(StringBuilder text)
    {
        bool hasSamples = PlannedSamples > 0 && !CountsSteps, hasIslands = Workers.Any(worker => worker.Ranks > 1);
        double all = Math.Max(1, Workers.Sum(worker => hasSamples ? worker.Samples : worker.Steps));
        string[][] rows =
        [
            .. Workers.OrderBy(worker => Workers.Count > MaxListed && worker.Contribution == Contribution.Merged).Take(MaxListed)
                .Select(worker => new[]
                {
                    worker.Name, hasIslands && worker.Contribution != Contribution.Absent ? Counted(worker.Ranks, "rank") : "",
                    Counted(worker.Steps, "step"), hasSamples ? Counted(worker.Samples, "sample") : "",
                    Text($"{100 * (hasSamples ? worker.Samples : worker.Steps) / all:0} %"), InWords(worker.Contribution),
                }),
        ];
        foreach (string[] row in rows)
        {
            IEnumerable<string> numbers = Enumerable.Range(1, 4).Select(i => row[i].PadLeft(Width(i))).Where(cell => cell.Length > 0);
            text.Append(CultureInfo.InvariantCulture, $"\n  {row[0].PadRight(Width(0))}  {string.Join("  ", numbers)}  {row[^1]}");
        }

        if (Workers.Count > MaxListed)
            text.Append(Text($"\n  and {Workers.Count - MaxListed:N0} more workers"));

        int Width(int column) => rows.Max(row => row[column].Length);
    }
}
