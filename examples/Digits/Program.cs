// Classifies handwritten digits with a small network of its own. This shows averaging without TorchSharp, with all
// parameters in one float32 vector. The lines that distribute the training are marked [dpwa 1 of 3] to [dpwa 3 of 3].
// The program needs neither a name nor a list of workers, because it gets both from its launcher.
//
// One worker, alone, with all images:
//   dotnet run -c Release --project examples/Digits
//
// Four workers, each with a quarter of the images, or with --non-iid only two or three of the ten digits:
//   dotnet build -c Release -o out examples/Digits
//   dpwa run --workers 4 -- dotnet out/Digits.dll
//   dpwa run --workers 4 -- dotnet out/Digits.dll --non-iid
//
// The same on a cluster:
//   srun -n 4 dotnet out/Digits.dll
//   mpirun -n 4 dotnet out/Digits.dll
//
// Exit codes: 0 trained; 1 failed; 2 invalid option, configuration or file, or port in use.
using Dpwa;
using Dpwa.Data;
using Dpwa.Examples.Digits;

return CommandLine.Run(args, settings =>
{
    (DigitSet train, DigitSet test) = DigitFiles.Load(settings.Data).Split();

    // [dpwa 1 of 3] Join the cluster, or train alone if there is none.
    var place = WorkerInfo.Find();
    using var dpwa = new DpwaConnection(place);

    // Use the share of the first epoch throughout, so that no worker ever sees another worker's images.
    DataShard shard = place.Shard;
    int[] mine = (
        settings.NonIid
            ? ShardedSampler.ByLabel(shard, train.Labels, settings.Seed)
            : ShardedSampler.ByIndex(shard, train.Count, settings.Seed)
    ).Epoch(0);

    // All workers start with the same network and draw different batches.
    var net = new Perceptron(settings.Seed);
    var random = new Random(settings.Seed + shard.Rank);
    int[] batch = new int[settings.BatchSize];
    double loss = Math.Log(Perceptron.Classes);
    int averaged = 0,
        without = 0;

    // A worker that starts late copies a peer's model and continues with the learning rate of the others.
    dpwa.Bootstrap(net.Parameters);

    // The loop ends when the workers together are done, so a fast worker takes more steps.
    long tested = (long)dpwa.Clock;
    foreach (long step in dpwa.Steps(settings.Steps).TakeWhile(_ => !StopSignal.Token.IsCancellationRequested))
    {
        // [dpwa 2 of 3] Start an exchange with a peer in the background.
        dpwa.UpdateSend(net.Parameters, loss);

        for (int i = 0; i < batch.Length; i++)
            batch[i] = mine[random.Next(mine.Length)];
        double batchLoss = net.Step(train, batch, settings.RateAt(step));
        loss += 0.1 * (batchLoss - loss);
        Thread.Sleep(settings.Pause);
        dpwa.AddSamples(batch.Length); // for 'dpwa top', which shows samples per second

        // [dpwa 3 of 3] Share what the model has learned, and apply the results of exchanges.
        UpdateResult exchange = dpwa.UpdateWait(net.Parameters, loss);

        if (exchange.Outcome == UpdateOutcome.Averaged)
            averaged++;
        else if (exchange.HasFailed)
            without++;

        // The common step may skip a step, or repeat one.
        long due = settings.TestEvery > 0 ? (step + 1) / settings.TestEvery * settings.TestEvery : 0;
        if (due > tested)
            CommandLine.Print(new Progress(place.Name, tested = due, net.Test(test)), settings.Json);
    }

    // Replace the model with the mean of all workers' models. Runs without exchanges are for comparison and skip this.
    if (place.Options.FetchProbability > 0)
        dpwa.FinalMerge(net.Parameters, loss);
    IReadOnlyList<PeerStatus> peers = dpwa.Peers;

    // Each worker writes its own file, so that you can compare them. To save the model once, use MergeResult.Save.
    if (settings.Save is { } path)
        File.WriteAllLines(path, net.ParametersAsText());
    return new WorkerResult(
        place.Name,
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
