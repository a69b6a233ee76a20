using Dpwa.Monitoring;
using Dpwa.StateTransfer;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runs;

/// <summary>
/// Checks the promises of docs/concepts/reliability.md by what a user gets: the saved weights, the summary, the log and the errors.
/// </summary>
internal static class RunChecker
{
    /// <summary>The speed, relative to the fastest worker's, below which the others do not wait for a worker's news.</summary>
    private const double StragglerSpeed = 0.1;

    /// <summary>Returns the promises that a run has broken.</summary>
    public static IEnumerable<string> Check(SimulatedRun run)
    {
        if (run.Running.Any())
            return [$"it hangs: {string.Join(", ", run.Running.Select(worker => $"w{worker.Rank + 1} {worker.Dpwa.Status.Phase}"))}"];
        bool hasGivenUp = run.Workers.Any(worker => worker.HasGivenUp);
        if (run.Workers.Any(worker => worker.HasGivenUp && !worker.GaveUpOffline) && !run.HasLostRoute)
            return ["a worker has given up although its route has come back"];
        if (run.Saves.Count == 0)
            return hasGivenUp ? [] : ["nobody has saved"];
        if (run.Scenario.HasOneModel && run.Saves.Any(save => !save.Weights.SequenceEqual(run.Saves[0].Weights)))
            return [$"there are several final models: {string.Join("; ", run.Saves.Select(save => save.Summary))}"];
        IEnumerable<string> ofSaves = run.Saves.SelectMany(save => OfSave(run, save).Take(1).Select(text => $"{text}: {save.Summary}"));
        return [.. ofSaves, .. OfEnd(run), .. OfTraining(run), .. run.Scenario.RelayKeeps ? OfRelay(run) : []];
    }

    public static long LackedBy(ReadOnlySpan<float> weights, long samples) =>
        samples - (weights.Length - SimulatedWorker.FirstSample - weights[SimulatedWorker.FirstSample..].Count(0f));

    public static int CopiesOf(SimulatedWorker worker) =>
        worker.Logs.Lines.Count(line =>
            line.Event is nameof(LogMessages.ModelCopied) or nameof(LogMessages.StepsDiscarded) or nameof(LogMessages.WeightsWereStale));

    /// <summary>A worker may copy twice if its first source had hardly met the others, so that the two count as trained apart.</summary>
    private static bool CopiesAgain(SimulatedWorker worker) =>
        worker.Logs.Of(nameof(LogMessages.StepsDiscarded)).Length == 0
        && worker.Logs.Lines
            .SkipWhile(line => !line.Is(nameof(LogMessages.ModelCopied)))
            .Any(line =>
                line.Is(nameof(LogMessages.Downloading), ("Purpose", DownloadRequest.ToCatchUp))
                || line.Is(nameof(LogMessages.WeightsWereStale)));

    private static IEnumerable<string> OfSave(SimulatedRun run, Save save)
    {
        RunSummary summary = save.Summary;

        // A worker with gaps ends its loop when a peer's model is complete, and cannot return to it.
        bool hasLostCompleteModel = run.Workers.Any(worker => worker.HadCompleteModel && (worker.WasKilled || run.WasCutOff)
            && summary.Workers.Any(share => share.Name == worker.Name && (share.IsMissing || worker.WasKilled)));
        bool mayBeShort = hasLostCompleteModel
            || (run.WasStopped && summary is { Outcome: RunOutcome.Stopped, StopReason: "early stopping" })
            || (summary.HasLostFinalModel && (run.WasCutOff || run.Workers.Any(worker => worker.WasKilled)))
            || (run.Scenario is { HasOwnData: true, HasFaults: true } && summary.Outcome == RunOutcome.Incomplete);
        if (run.Scenario.HasPlan && !mayBeShort && summary is not { Outcome: RunOutcome.Completed, SamplesRead: > 0, SamplesUnread: 0 })
            yield return "the run is not complete";
        if (!save.Worker.Result!.HasFinalModel)
            yield return "a worker has saved its own weights instead of the final model";
        if (!save.Weights[1..SimulatedWorker.FirstSample].All(weight => Math.Abs(weight - 100) < 1))
            yield return "weights that no step changes are no longer what they were";

        var missing = new MissingSamples(run, save);
        foreach (string broken in missing.Check())
            yield return broken;
        if (run.Scenario.IsCalm && run.Workers.Count <= 4 && missing.Share > 0.01)
            yield return $"{missing.Share:P1} of the samples are missing without a fault";

        // Every run tests the checker too.
        foreach (float factor in (float[])[0, -1, 1e-3f, float.NaN])
        {
            float[] spoiled = [.. save.Weights.Select((weight, i) => i < SimulatedWorker.FirstSample ? weight : factor * weight)];
            if (!spoiled.SequenceEqual(save.Weights) && !new MissingSamples(run, save with { Weights = spoiled }).Check().Any())
                yield return $"the checker accepts updates that are multiplied by {factor}";
        }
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

        foreach (SimulatedWorker worker in run.Workers.Where(worker => worker.KnownAtFirstStep < worker.KeptAtStart - MissedAtJoin(run)))
            yield return $"{worker.Name} has begun after {worker.KnownAtFirstStep} steps, although the relay had {worker.KeptAtStart}";

        if (run.Saves is not [{ Worker.WasKilled: false, Summary.Outcome: RunOutcome.Completed } save] || run.WasCutOff)
            yield break;
        if (run.Kept is not [.., { Offer.IsFinal: true } last] || !last.Weights.SequenceEqual(save.Weights))
            yield return "the relay does not have the saved model";
    }

    /// <summary>Returns the steps that a joiner may miss without a copy, because the peers' packets make up for them.</summary>
    private static int MissedAtJoin(SimulatedRun run) => 32 * Math.Max(2, run.Workers.DistinctBy(worker => worker.Rank).Count());

    private static IEnumerable<string> OfEnd(SimulatedRun run)
    {
        // Workers that start again after all of them have ended the run replace its model on purpose.
        Save file = run.SaveInFile;
        if (run.Saves.Any(save => save.Run == file.Run && save.Summary.SamplesRead > file.Summary.SamplesRead
            && (file.Worker.StartedAt < save.At || save.Worker.Result!.Missing.Count > 0)))
            yield return "the file has less progress than a model that was saved";

        // A checkpoint from before all workers have met can count as that of another run. Without a plan, that only warns.
        SimulatedWorker[] holders = [.. run.Workers.Where(worker => worker is { Result.HasFinalModel: true, WasKilled: false })
            .Where(worker => !worker.IsPreempted || worker.Result!.Summary.IsFinal || !run.Scenario.DrawsTransferSteps)
            .Where(worker => run.Scenario.HasPlan || worker.Logs.Of(nameof(LogMessages.PeerIsInOtherRun)) is [])];
        if (!run.WasCutOff && holders.Any(worker => !worker.Weights.SequenceEqual(holders[^1].Weights)))
            yield return "connected workers have ended with different models";

        // A spot machine may hear of the mean of one that has been taken away since.
        IEnumerable<SimulatedWorker> staying = run.Workers.Where(worker => !worker.IsPreempted || !run.Scenario.DrawsTransferSteps);
        if (!run.WasCutOff && staying.Any(worker => worker.Logs.Of(nameof(LogMessages.FinalModelNotDelivered)).Length > 0))
            yield return "a connected worker has waited in vain for the final model";
        if (run.Scenario.BreaksConnections || run.Scenario.HasFaults)
            yield break;
        if (run.Workers.Find(worker => worker.Result?.Summary.Outcome == RunOutcome.AlreadyEnded) is { } uninformed)
            yield return $"{uninformed.Name} has trained to the end, but got no summary";
        if (run.Saves is not [{ Worker.Rank: 0 } only])
            yield return $"the savers are {string.Join(", ", run.Saves.Select(save => $"w{save.Worker.Rank + 1}"))}";
        else if (only.Summary.Workers.Any(IsLeftOut))
            yield return $"workers were left out: {only.Summary}";
        else if (only.Summary.Workers.Zip(run.Workers.OrderBy(worker => worker.Rank)).Any(IsMiscounted))
            yield return $"the workers have read {run.Workers.Sum(worker => worker.Samples)} samples: {only.Summary}";

        // With shared data, the main process asks three peers for their residuals.
        bool IsLeftOut(WorkerShare share) => run.Scenario.HasOwnData || (run.Scenario.IsCalm && run.Workers.Count <= 4)
            ? share.Contribution != Contribution.Merged
            : share is { IsMissing: true, Contribution: not Contribution.Stale };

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
        int replaced = run.Workers.Sum(worker => CopiesOf(worker) - worker.Logs.Of(nameof(LogMessages.ModelCopied)).Length);
        if (replaced > scenario.MaxCopies)
            yield return $"{replaced} models were replaced";
        double twice = (double)run.Workers.Sum(worker => worker.Samples) / run.Total - 1;
        double stepsOfDistance = MaxRepeatedSteps(run, run.Ping) - MaxRepeatedSteps(run, ping: 0);
        if (twice > scenario.MaxReadTwice + stepsOfDistance / scenario.Steps)
            yield return $"{twice:P0} of the samples were read twice";
        bool mayRepeat = scenario.HasFaults || scenario.HasOwnData || scenario.HasSlowSaver;
        if (!mayRepeat && RepeatedSteps(run) > MaxRepeatedSteps(run, run.Ping))
            yield return $"without a fault, the workers have repeated {RepeatedSteps(run):0} steps each";
        if (scenario.CopiesOnce && run.Workers.Any(CopiesAgain))
            yield return "a worker has begun another copy after its first";
        if (run.Workers.Max(worker => worker.LargestSetback) is var setback && setback > scenario.MaxSetback)
            yield return $"a model was set back by {setback} steps";
        double[] jumps = [.. run.Workers[0].Jumps.Order()];
        if (jumps.Length > 0 && (jumps[0] < 0 || jumps[jumps.Length * 99 / 100] > scenario.MaxJump))
            yield return $"the schedule moves by {jumps[0]} to {jumps[jumps.Length * 99 / 100]} in a step";
    }

    /// <summary>Returns the time in which the workers have read samples again, in steps of a worker that is not slowed down.</summary>
    private static double RepeatedSteps(SimulatedRun run) =>
        (run.Workers.Sum(worker => worker.Samples) - run.SaveInFile.Summary.SamplesRead)
        / run.Workers.Sum(worker => worker.Batch * worker.Speed);

    /// <summary>
    /// Bounds the overlap that docs/concepts/run.md describes. The workers read on until one model has all samples. With sparse gossip, a
    /// packet tells them that within a few exchanges. With AD-PSGD, the ledger travels only with whole models, from peer to peer.
    /// </summary>
    private static double MaxRepeatedSteps(SimulatedRun run, double ping)
    {
        RunScenario scenario = run.Scenario;
        int delay = scenario.ExchangeEvery + scenario.Prefetch;
        double pingSteps = ping / SimulatedRun.StepTime.TotalSeconds;

        // A worker sends one packet in each step, so the news of the slowest is the oldest.
        double slowest = run.Workers.Select(worker => worker.Speed).Where(speed => speed > StragglerSpeed).Min();
        if (run.Method == "sparse")
        {
            // Unequal workers steal chunks during the whole run, and the owner may start the same chunk before it hears of that.
            double whileStealing = scenario.IsUnequal ? 0.02 * pingSteps * scenario.Steps : 0;
            return (30 + 6 * (delay + pingSteps)) / slowest + whileStealing;
        }

        // A swap takes three round trips besides its transfer. A peer refuses offers meanwhile, which costs a slow worker more.
        double fastest = run.Workers.Max(worker => worker.Speed);
        return 2 * Math.Min(run.Workers.Count, 8) * (10 + delay / fastest + scenario.TransferSteps + 3 * pingSteps / slowest);
    }
}
