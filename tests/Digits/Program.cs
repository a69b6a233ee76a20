// The worker of the tests for launchers: it classifies digits with a hand-written network in one float32 array, so it starts quickly
// and needs no libtorch. With --non-iid, each worker gets only two or three of the ten digits.
//
// Exit codes: 0 trained; 1 failed; 2 invalid option, configuration or file, or port in use.
using Dpwa;
using Dpwa.Tests.Digits;

return CommandLine.Run(args, settings =>
{
    (DigitSet train, DigitSet test) = DigitFiles.Load(settings.Data).Split();

    // [dpwa 1 of 3] Connect to the other workers. If there are none, train alone.
    var worker = WorkerInfo.Find();
    using var dpwa = new DpwaConnection(worker);

    // No worker ever sees another worker's images.
    int[] order = [.. Enumerable.Range(0, train.Count)];
    new Random(settings.Seed).Shuffle(order);
    if (settings.NonIid)
        order = [.. order.OrderBy(i => train.Labels[i])];
    int[] mine = order[(order.Length * dpwa.Rank / dpwa.WorldSize)..(order.Length * (dpwa.Rank + 1) / dpwa.WorldSize)];

    // All workers start with the same network.
    var net = new Perceptron(settings.Seed);
    double loss = Math.Log(Perceptron.Classes);
    int averaged = 0,
        without = 0;

    // A worker that starts late copies a peer's model and continues with the learning rate of the others.
    dpwa.Bootstrap(net.Parameters);

    // The loop counts the steps of all workers, so a fast worker takes more steps than a slow one.
    long tested = (long)dpwa.Clock;
    foreach (int[] batch in dpwa.Batches(mine.Length, settings.BatchSize, steps: settings.Steps, seed: settings.Seed, divideData: false))
    {
        if (StopSignal.Token.IsCancellationRequested)
            break;
        long step = Math.Min((long)Math.Round(dpwa.Metrics.Step), settings.Steps - 1);

        // [dpwa 2 of 3] Start an exchange with a peer in the background.
        dpwa.UpdateSend(net.Parameters, loss);

        double batchLoss = net.Step(train, [.. batch.Select(i => mine[i])], settings.RateAt(step));
        loss += 0.1 * (batchLoss - loss);
        Thread.Sleep(settings.Pause);

        // [dpwa 3 of 3] Share this step with the peers, and apply finished exchanges.
        UpdateResult exchange = dpwa.UpdateWait(net.Parameters, loss);

        if (exchange.Outcome == UpdateOutcome.Averaged)
            averaged++;
        else if (exchange.HasFailed)
            without++;

        // The step number follows the progress of all workers, so it can skip or repeat a value.
        long due = settings.TestEvery > 0 ? (step + 1) / settings.TestEvery * settings.TestEvery : 0;
        if (due > tested)
            CommandLine.Print(new Progress(worker.Name, tested = due, net.Test(test)), settings.Json);
    }

    // Final merge: average the models of all workers. Baseline runs without exchanges skip it.
    if (worker.Options.FetchProbability > 0)
        dpwa.FinalMerge(net.Parameters, loss);
    IReadOnlyList<PeerStatus> peers = dpwa.Peers;

    // Each worker writes its own file, so that you can compare them. To save the model once, use MergeResult.Save.
    if (settings.Save is { } path)
        File.WriteAllLines(path, net.ParametersAsText());
    return new WorkerResult(
        worker.Name,
        mine.Length,
        mine.Select(i => train.Labels[i]).Distinct().Count(),
        (long)Math.Round(dpwa.Clock),
        loss,
        net.Test(test).Accuracy,
        averaged,
        without,
        peers.Sum(p => p.Failures),
        peers.Sum(p => p.BytesReceived));
});
