using System.Numerics.Tensors;
using Dpwa.Monitoring;
using Dpwa.Run.StateTransfer;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Run;

/// <summary>Checks the promises of docs/run.md against the weights of a <see cref="SimulatedRun"/>.</summary>
internal static class RunChecker
{
    /// <summary>Returns the promises that a run has broken.</summary>
    public static IEnumerable<string> Check(SimulatedRun run)
    {
        if (run.Running.Any())
            return [$"it hangs: {string.Join(", ", run.Running.Select(worker => $"w{worker.Rank + 1} {worker.Dpwa.Status.Phase}"))}"];
        bool hasGivenUp = run.Workers.Any(worker => worker.HasGivenUp);
        if (hasGivenUp && !run.HasLostRoute)
            return ["a worker has given up although its route has come back"];
        if (run.Saves.Count == 0)
            return hasGivenUp ? [] : ["nobody has saved"];
        if (run.Scenario.HasOneModel && run.Saves.DistinctBy(save => save.Seal).Count() > 1)
            return [$"there are several final models: {string.Join("; ", run.Saves.Select(save => save.Summary))}"];
        IEnumerable<string> ofSaves = run.Saves.SelectMany(save => OfSamples(run, save).Concat(OfContent(run, save)));
        return [.. ofSaves, .. OfEnd(run), .. OfTraining(run), .. run.Scenario.RelayKeeps ? OfRelay(run) : []];
    }

    /// <summary>Returns the samples that the summary counts as read, but that are not in the weights.</summary>
    public static long LostIn(Save save) =>
        Math.Max(0, save.Summary.SamplesRead - save.Worker.Weights.Skip(SimulatedWorker.FirstSample).Count(weight => weight != 0));

    public static long LackedBy(float[] weights, long samples) =>
        samples - (weights.Length - SimulatedWorker.FirstSample - weights.AsSpan(SimulatedWorker.FirstSample).Count(0f));

    public static int CopiesOf(SimulatedWorker worker) =>
        worker.Logs.Lines.Count(line =>
            line.Event is nameof(LogMessages.ModelCopied) or nameof(LogMessages.WorkDiscarded) or nameof(LogMessages.WeightsWereStale));

    /// <summary>A worker may copy twice if its first source had hardly met the others, so that the two count as trained apart.</summary>
    private static bool CopiesAgain(SimulatedWorker worker) =>
        worker.Logs.Of(nameof(LogMessages.WorkDiscarded)).Length == 0
        && worker.Logs.Lines
            .SkipWhile(line => !line.Is(nameof(LogMessages.ModelCopied)))
            .Any(line =>
                line.Is(nameof(LogMessages.Downloading), ("Purpose", DownloadRequest.ToCatchUp))
                || line.Is(nameof(LogMessages.WeightsWereStale)));

    private static IEnumerable<string> OfSamples(SimulatedRun run, Save save)
    {
        RunSummary summary = save.Summary;
        bool mayBeShort = (run.WasStopped && summary is { Outcome: RunOutcome.Stopped, StopReason: "early stopping" })
            || (summary.HasLostFinalModel && (run.WasCutOff || run.Deaths > 0))
            || (run.Scenario is { HasOwnData: true, HasFaults: true } && summary.Outcome == RunOutcome.Incomplete);
        bool hasResumed = run.Workers.Any(worker => worker.Logs.Of(nameof(LogMessages.ResumesFromRelay)).Length > 0);
        bool isComplete = summary is { Outcome: RunOutcome.Completed, SamplesRead: > 0 }
            && (summary.SamplesUnread == 0 || (hasResumed && summary.SamplesRead == summary.PlannedSamples));
        if (run.Scenario.HasPlan && !mayBeShort && !isComplete)
            yield return $"the run is not complete: {summary}";

        if (run.EverRead.Count < summary.SamplesRead)
            yield return $"only {run.EverRead.Count} samples were read by anybody: {summary}";

        // With a one-way method, the ledger counts a step before all of its progress is published, and that dies with a dropped model.
        // With AD-PSGD, a worker in two exchanges at once can give both halves of its last steps away.
        bool isOneWay = run.Method is not ("ad-psgd" or "dpwa");
        int dropped = run.Deaths + run.Workers.Sum(CopiesOf) + summary.Workers.Count(share => share.Contribution != Contribution.Merged);

        // A residual is quantized, and lacks the updates that were published but lost. OfContent limits the size of both errors.
        float[][] sources = [save.Worker.Weights, .. run.Method is "sparse" ? LastModelsIn(run, save) : []];
        long found = Enumerable.Range(0, sources[0].Length).Skip(SimulatedWorker.FirstSample).Count(i => sources.Any(x => x[i] != 0));
        if (summary.SamplesRead - found > dropped * (isOneWay ? run.Total / 4 : 8))
            yield return $"the weights lack {LostIn(save)} samples of the ledger: {summary}";
    }

    /// <summary>The saved weights must be the mean of the workers that the summary names, as closely as residuals allow.</summary>
    private static IEnumerable<string> OfContent(SimulatedRun run, Save save)
    {
        if (!save.Worker.Result!.HasFinalModel)
            yield return "a worker has saved its own weights instead of the final model";

        // A worker that has returned to a sealed run, or has been restarted, has had several last models.
        if (run.WasCutOff || run.Workers.DistinctBy(worker => worker.Rank).Count() < run.Workers.Count)
            yield break;
        float[][] models = LastModelsIn(run, save);
        float[] mean = [.. models[0].Select((_, i) => models.Average(model => model[i]))];
        double spread = run.Workers.Max(worker => worker.LastWeights is { } last ? TensorPrimitives.Distance(last, mean) : 0);
        double error = TensorPrimitives.Distance(save.Worker.Weights, mean);
        if (error > 1e-3 + (run.Method is "sparse" ? 1.5 * spread : 0))
            yield return $"the saved model is {error} from the mean, and the workers at most {spread}: {save.Summary}";
    }

    /// <summary>The relay may lack what a worker's anchor lacks: unsent updates. In the end, it has the weights of a saver.</summary>
    private static IEnumerable<string> OfRelay(SimulatedRun run)
    {
        foreach (KeptModel kept in run.Kept.Where(kept => !kept.Offer.IsFinal))
        {
            long lacked = LackedBy(kept.Weights, kept.Ledger.Samples);
            if (lacked > run.MostLackedByWorker + (run.Method == "ad-psgd" ? 8 : run.Total / 20))
                yield return $"the relay lacks {lacked} samples of its ledger, and a worker at most {run.MostLackedByWorker}";
        }

        if (run.Saves is not [{ Worker.WasKilled: false, Summary.Outcome: RunOutcome.Completed } save] || run.WasCutOff)
            yield break;
        if (run.Kept is not [.., { Offer.IsFinal: true } last] || !last.Weights.SequenceEqual(save.Worker.Weights))
            yield return "the relay does not have the saved model";
    }

    private static float[][] LastModelsIn(SimulatedRun run, Save save) =>
    [
        .. from share in save.Summary.Workers
           join worker in run.Workers on share.Name equals $"w{worker.Rank + 1}"
           where share.Contribution == Contribution.Merged && worker.LastWeights is not null
           select worker.LastWeights,
    ];

    private static IEnumerable<string> OfEnd(SimulatedRun run)
    {
        foreach (IGrouping<uint, Save> saves in run.Saves.GroupBy(save => save.Run))
        {
            // Workers that start again after all of them have ended the run replace its model on purpose.
            if (saves.LastOrDefault(save => save.IsAtGivenPath) is { } last && saves.Any(save =>
                save.Seal > last.Seal && (last.Worker.StartedAt < save.At || save.Worker.Result!.Missing.Count > 0)))
                yield return "the file is not the greatest model that was saved";
        }

        SimulatedWorker[] holders = [.. run.Workers.Where(worker => worker is { Result.Saving: not null, WasKilled: false })
            .Where(worker => !worker.Result!.Summary.IsOnlyInSaver)];
        if (!run.WasCutOff && holders.Any(worker => !worker.Weights.SequenceEqual(holders[^1].Weights)))
            yield return "connected workers have ended with different models";
        if (!run.WasCutOff && run.Workers.Any(worker => worker.Logs.Of(nameof(LogMessages.SealNotDelivered)).Length > 0))
            yield return "a connected worker has waited in vain for a sealed model";
        if (run.Scenario.BreaksConnections || run.Scenario.HasFaults)
            yield break;
        if (run.Saves is not [{ Worker.Rank: 0 } only])
            yield return $"the savers are {string.Join(", ", run.Saves.Select(save => $"w{save.Worker.Rank + 1}"))}";
        else if (only.Summary.Workers.Any(share => share is { IsMissing: true, Contribution: not Contribution.Stale }))
            yield return $"workers were left out: {only.Summary}";
        else if (only.Summary.Workers.Zip(run.Workers.OrderBy(worker => worker.Rank)).Any(IsMiscounted))
            yield return $"the workers have read {run.Workers.Sum(worker => worker.Samples)} samples: {only.Summary}";

        // The saver does not wait for the last step of a straggler.
        bool IsMiscounted((WorkerShare Share, SimulatedWorker Worker) one) => one.Share.Samples != one.Worker.Samples
            && !(run.Scenario.HasStraggler && one.Share.Contribution == Contribution.Published);
    }

    private static IEnumerable<string> OfTraining(SimulatedRun run)
    {
        RunScenario scenario = run.Scenario;
        int copies = run.Workers.Max(CopiesOf);
        if (copies > 0 && !scenario.BreaksConnections && !scenario.HasFaults && !scenario.MayCopy)
            yield return $"a worker has copied a model {copies} times";
        if (scenario.CopiesOnce && run.Workers.Any(CopiesAgain))
            yield return "a worker has begun another copy after its first";
        if (run.Workers.Max(worker => worker.Setback) is var setback && setback > scenario.MaxSetback)
            yield return $"a model was set back by {setback} steps";
        double[] jumps = [.. run.Workers[0].Jumps.Order()];
        if (jumps.Length > 0 && (jumps[0] < 0 || jumps[jumps.Length * 99 / 100] > scenario.MaxJump))
            yield return $"the schedule moves by {jumps[0]} to {jumps[jumps.Length * 99 / 100]} in a step";
    }
}
