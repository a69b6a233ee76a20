using Dpwa.Configuration;
using Dpwa.Monitoring;
using static Dpwa.Monitoring.MessageLine;
using static System.FormattableString;

namespace Dpwa.FinalMerge;

/// <summary>Writes the last lines of a run: its time, the gain from the other workers, what was read, and where the model is.</summary>
/// <remarks>A healthy run has four lines, which fit into 80 columns behind the launcher's prefix. Each problem adds a warning.</remarks>
internal static class LastLines
{
    /// <summary>The word for the optimizer steps of single workers, which are not the steps that the program counts.</summary>
    public const string Updates = "updates";

    /// <summary>Below this ratio of throughputs, the other workers were hardly worth it, and the user is told why.</summary>
    private const double GoodRatio = 1.2;

    /// <summary>The number of workers up to which each one's share is listed.</summary>
    private const int MaxShares = 4;

    /// <summary>Workers always overlap a little. A smaller share of repeated samples is not mentioned.</summary>
    private const double MinRepeatedShare = 0.05;

    // A smaller loss of updates is not worth a line.
    private const double MinMissingShare = 0.01;
    private const double MinMissingSteps = 20;

    private static readonly TimeSpan MinShownTime = TimeSpan.FromSeconds(1);

    /// <summary>Even a tiny model takes a few requests to reach the relay.</summary>
    private static readonly TimeSpan MinShownUpload = TimeSpan.FromSeconds(3);

    /// <param name="run">The summary.</param>
    /// <param name="isSaverElsewhere">true if the lines are for another machine than the saver's.</param>
    public static IEnumerable<MessageLine> Of(RunSummary run, bool isSaverElsewhere = false)
    {
        bool isDone = run.Outcome is RunOutcome.Completed or RunOutcome.Finished;
        if (!isDone)
            yield return run.WasShutDown ? Information(run.Headline) : Warning(run.Headline);
        if (run.Outcome is RunOutcome.Left or RunOutcome.AlreadyEnded)
            yield break;

        string rate = run.MeanLearningRateFactor is { } factor ? Invariant($"; lr × {factor:0.0} on average") : "";
        yield return Information((isDone ? "Done: " : "") + Times(run) + rate);
        if (Gain(run) is { } gain)
            yield return Information(gain);
        yield return Information(string.Join("; ", Facts(run)));
        foreach (string warning in Absences(run).Concat(Warnings(run)))
            yield return Warning(warning);
        if (run is { KeptAs: not null, IsFinal: true } && !isSaverElsewhere)
            yield return Information($"To get the relay's copy: {Pull(run)} model.safetensors");
        foreach (MessageLine line in WhereModelIs(run, isSaverElsewhere))
            yield return line;

        // Machines with a token rarely share a disk.
        if (!isSaverElsewhere || run is not { HasSpareRanks: true, IsFinal: true, HaveSavesFailed: false })
            yield break;
        string how = run.KeptAs is null ? "Copy them from there." : $"To get them here: {Pull(run)} -- PROGRAM ARGS";
        yield return Information($"The files are on {HostOfSaver(run) ?? $"the machine of {run.SavedBy}"}. {how}");
    }

    /// <summary>Returns what the other workers have added to the fastest one; null if that is not known.</summary>
    public static string? Gain(RunSummary run)
    {
        if (Trainers(run) is [var only] && run.Workers.Count > 1)
            return $"No gain from other workers, because only {only.Name} has trained";
        if (run.Sharing.Competitors is [_, ..] competitors)
        {
            string who = competitors.Length == 2 ? string.Join(" and ", competitors) : $"{competitors.Length} workers";
            return $"{who} shared {(run.Sharing.IsGpu ? "a GPU" : "their cores")}, so the gain over one worker is unknown";
        }

        if (run.Throughput is not { } throughput || run.Workers.Count == 1)
            return null;
        string ratio = Invariant($"{throughput.Ratio:0.0} × the {UnitOf(run)} per second of the fastest worker");
        if (Math.Round(throughput.Ratio, 1) < GoodRatio)
            return $"Only {ratio}, mainly because {Cause(throughput.Loss, run)}";
        if (run.Sharing.CoresDividedWith(throughput.Fastest) is { } cores)
            return $"{ratio} (it had {throughput.Fastest.Processors.CpuCount} of {cores} cores)";
        return ratio;
    }

    /// <summary>Returns the reasons to doubt the final model.</summary>
    public static IEnumerable<string> Warnings(RunSummary run)
    {
        if (run.MissingShare >= MinMissingShare && run.MissingShare * run.Workers.Sum(worker => worker.Steps) > MinMissingSteps)
            yield return Invariant($"The model lacks about {100 * run.MissingShare:0} % of the updates.");
        if (run.HasSlowLink)
            yield return "On such a network, one machine may learn as much in that time.";
        if (run.HasMixedData)
            yield return "The workers' data differed, so check the model.";
        if (run.SilenceWarning is { } warning)
            yield return warning;
    }

    public static IEnumerable<MessageLine> WhereModelIs(RunSummary run, bool isSaverElsewhere = false)
    {
        if (run.SavedTo is not null)
        {
            yield return Information($"{(run.IsFinal ? "Saved" : "Unfinished model saved")} by {Saver(run)}: {run.SavedTo}");
        }
        else if (run.HaveSavesFailed)
        {
            yield return Warning($"Every attempt to save {run.ModelName} has failed.");
            if (run.RescueFile is not null)
                yield return Information($"Its weights are in the rescue file {run.RescueFile}");
        }
        else if (run.SavedBy is not null)
        {
            // Programs may save with functions of which Dpwa learns nothing.
            string copy = run.RescueFile is null ? "" : $"; a copy is in {run.RescueFile}";
            string program = isSaverElsewhere ? "its own program" : "your program";

            // A program that a signal has ended gets no model.
            string what = run.IsFinal ? $"passed {run.ModelName} to {program}" : $"had {run.ModelName} at the end";
            yield return Information($"{Saver(run)} {what}{copy}");
        }
    }

    /// <summary>Returns the word for what the summary counts.</summary>
    public static string UnitOf(RunSummary run) => run.PlannedSamples + run.SamplesRead > 0 && run.Unit != "steps" ? run.Unit : Updates;

    private static string Times(RunSummary run)
    {
        string training = $"{Words.Duration(run.Duration - run.StartupTime)} of training";
        string startup = run.StartupTime < MinShownTime ? "" : $" after {Words.Duration(run.StartupTime)} of start-up";
        string upload = run.UploadTime < MinShownUpload ? "" : $", and {Words.Duration(run.UploadTime)} of upload";
        return training + startup + upload;
    }

    private static string Cause(MainLoss loss, RunSummary run)
    {
        string percent = Invariant($"{100 * loss.Amount:0} %");
        return loss.Kind switch
        {
            Bottleneck.SlowWorker => Invariant($"{loss.Worker} was {loss.Amount:0.0} times slower"),
            Bottleneck.Link => $"{loss.Worker} spent {percent} of the time in exchanges. Larger batches or a faster link would help",
            Bottleneck.Repeats when run.HasOwnData => $"{loss.Worker} repeated its data until the others had read theirs",
            Bottleneck.Repeats => $"{percent} of the {UnitOf(run)} were repeats, as after an outage or on a slow link",
            Bottleneck.End when run.MergeTime > 0.5 * loss.Amount * (run.Duration - run.StartupTime) =>
                $"the final merge took {Words.Duration(run.MergeTime)}. A faster link or a longer run would help",
            Bottleneck.End => $"{loss.Worker} waited for {percent} of the time for the others to finish",
            Bottleneck.Absence => $"{loss.Worker} was absent for {percent} of the time",
            _ => $"{loss.Worker} paused for {percent} of the time, as for evaluations or checkpoints",
        };
    }

    private static IEnumerable<string> Facts(RunSummary run)
    {
        yield return Shares(run);
        if (run.PlannedSamples + run.SamplesRead > 0)
            yield return Coverage(run);
        if (run.Loss is { } loss)
            yield return Invariant($"training loss {loss:G4}");
    }

    private static string Shares(RunSummary run)
    {
        WorkerShare[] trainers = Trainers(run);
        if (trainers is [])
            return "No steps";

        bool hasSamples = trainers.Any(worker => worker.Samples > 0);
        long[] work = [.. trainers.Select(worker => hasSamples ? worker.Samples : worker.Steps)];
        double[] percents = [.. work.Select(own => 100.0 * own / work.Sum())];
        if (trainers.Length > MaxShares)
            return Invariant($"{trainers.Length} workers, from {percents.Min():0} to {percents.Max():0} % each");
        return string.Join(", ", trainers.Zip(percents, (worker, percent) => Invariant($"{worker.Name} {percent:0} %")));
    }

    private static string Coverage(RunSummary run)
    {
        string unit = UnitOf(run);
        string verb = unit == Updates ? "made" : "read";
        long? unread = unit == Updates ? run.PlannedSamples - run.SamplesRead : run.SamplesUnread;
        if (unread is null)
            return Invariant($"{run.SamplesRead:N0} {unit} counted, coverage unknown");
        if (unread > 0)
            return Invariant($"{run.SamplesRead:N0} of {run.PlannedSamples:N0} {unit} {verb}");

        double repeated = (double)run.SamplesReadTwice / run.SamplesRead;
        string repeats = repeated < MinRepeatedShare ? "" : Invariant($", and {100 * repeated:0} % again");
        return $"all {unit} {verb}{repeats}";
    }

    private static IEnumerable<string> Absences(RunSummary run)
    {
        foreach (IGrouping<Contribution, WorkerShare> group in run.Missed.GroupBy(worker => worker.Contribution))
        {
            string names = Words.Workers([.. group.Select(worker => worker.Name)]);
            string sequel = run.Outcome == RunOutcome.Completed ? ", and the rest finished the run" : "";
            yield return group.Key switch
            {
                Contribution.Absent => $"{names} never joined{sequel}.",
                Contribution.Gone => $"{names} exited before the end{sequel}.",
                Contribution.Silent => $"{names} stopped responding{sequel}.",
                Contribution.Stale => $"The final merge left out {names}, whose weights were stale.",
                Contribution.Outlier => $"The final merge left out {names}, whose weights were outliers.",
                _ => $"The final merge left out {names}, which was still training, slow or unreachable.",
            };
        }
    }

    /// <summary>Returns the saver's name, and its machine if the run has several, or a token.</summary>
    private static string Saver(RunSummary run)
    {
        string? host = HostOfSaver(run);
        bool hasOtherHost = run.HasSpareRanks || run.Workers.Any(worker => worker.Host is not "" && worker.Host != host);
        return hasOtherHost && host is not null ? $"{run.SavedBy} on {host}" : $"{run.SavedBy}";
    }

    private static string? HostOfSaver(RunSummary run) =>
        run.Workers.FirstOrDefault(worker => worker.Name == run.SavedBy && worker.Host is not "")?.Host;

    private static string Pull(RunSummary run) => run.KeptAs is "" ? "dpwa pull TOKEN" : $"dpwa pull TOKEN --run {run.KeptAs}";

    private static WorkerShare[] Trainers(RunSummary run) => [.. run.Workers.Where(worker => worker.Steps > 0)];
}
