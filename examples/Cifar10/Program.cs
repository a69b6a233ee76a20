// Trains an image classifier on one or more workers, like the example of the original Python library dpwa.
//
// One worker, alone:
//   dotnet run -c Release --project examples/Cifar10
//
// The workers of dpwa.yaml, each on its own CPUs:
//   dpwa run examples/Cifar10/bin/Release/net10.0/Cifar10.dll --epochs 10
//
// With the model and settings of the original example:
//   dotnet run -c Release --project examples/Cifar10 -- --model preactresnet18 --data DIR --epochs 200
//
// Expected results with LeNet and default settings (a step of 128 images takes about 25 ms on one thread):
//   alone, synthetic images            loss 1.6, 0.6, 0.3 after epochs 1, 2, 3; test accuracy 90 to 98 % from epoch 2
//   four workers                       test accuracy above 90 % after 10 epochs, with a quarter of the images each
//   alone, 10,000 images of CIFAR-10   loss 1.6 and test accuracy about 45 % after 5 epochs
//   alone, MNIST                       loss 0.33, then 0.10; test accuracy 98 to 99 %
//
// Exit codes: 0 trained; 1 failed; 2 invalid option, configuration, data file or checkpoint, or port in use;
// 130 stopped by Ctrl-C or SIGTERM. In that case the current batch is completed and the summary is printed.
using Dpwa;
using Dpwa.Examples.Cifar10;
using Dpwa.Examples.Vision.Data;
using Dpwa.Examples.Vision.Models;
using Dpwa.Examples.Vision.Training;
using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

return CommandLine.Run(args, Train);

static int Train(Settings settings, Display display)
{
    DpwaOptions cluster = settings.LoadCluster(display.Loggers);
    DataSet data = settings.LoadData();
    Device device = settings.UseDevice();

    var test = new ImageBatches(data.Test, batchSize: 250) { Device = device };
    using Module<Tensor, Tensor> net = ModelCatalog.Create(settings.Model, data.Shape, data.ClassNames.Count, settings.Seed).to(device);
    using SGD optimizer = optim.SGD(net.parameters(), settings.LearningRate, momentum: 0.9, weight_decay: 5e-4);

    // [dpwa 1 of 3] Connect to the other workers. Without a configuration, this worker trains alone.
    using var joined = new DpwaTorchAdapter(net, settings.Name, cluster, new() { Optimizer = optimizer });
    ImageBatches train = settings.TrainingBatches(data, joined.Rank, device);

    // Let the learning rate decay with the progress of the run. At a constant rate, the workers' models never settle.
    joined.Follow(optim.lr_scheduler.CosineAnnealingLR(optimizer, T_max: settings.Epochs), SchedulerInterval.Epoch);

    // Restore everything before the first exchange, so that training resumes bit for bit: the model, the optimizer, the
    // worker's clock and round, and torch's random state.
    CheckpointInfo? resumed = settings.Resume && File.Exists(settings.CheckpointFile)
        ? Checkpoint.Load(settings.CheckpointFile, settings.Model, data.Shape.ToString(), net, optimizer, joined)
        : null;
    if (settings.Resume && resumed is null)
        display.Say($"{settings.Name}: no checkpoint found at {settings.CheckpointFile}, starting from scratch");
    display.Say($"{settings.Name}: {settings.Model} on {data.Description}, worker {joined.Rank + 1} of {joined.WorldSize}");

    // Report a moving average of the loss to the peers, starting from the loss of random guessing.
    var loss = new RecentMean(initial: resumed?.Loss ?? Math.Log(data.ClassNames.Count));
    var summary = new Summary(settings.Name, resumed);
    var steps = new StepTrace(settings);
    int stepsPerEpoch = train.Batches(data.Train.Count / joined.WorldSize);

    // The workers divide the images of all epochs, and fast workers take over those of slow or failed ones.
    using IEnumerator<int[]> indices =
        joined.Batches(data.Train.Count, settings.BatchSize, settings.Epochs, seed: settings.Seed).GetEnumerator();
    bool hasBatch = indices.MoveNext();
    for (int epoch = summary.FirstEpoch; epoch <= settings.Epochs && !StopSignal.Token.IsCancellationRequested; epoch++)
    {
        net.train();
        EpochMeter meter = display.Epoch(epoch, settings.Epochs, stepsPerEpoch, m =>
        {
            foreach (ImageBatch batch in BatchesOf(epoch))
            {
                using DisposeScope scope = NewDisposeScope();
                DpwaTorchAdapter? dpwa = steps.Begin(joined);

                // [dpwa 2 of 3] Start an exchange with a random peer in the background.
                dpwa?.UpdateSend(loss.Value);
                steps.Sent();

                optimizer.zero_grad();
                Tensor batchLoss = functional.cross_entropy(net.forward(batch.Images), batch.Labels);
                batchLoss.backward();
                optimizer.step();
                loss.Add(batchLoss.item<float>());
                steps.FillStepTime();

                // [dpwa 3 of 3] Share this step with the peers, and apply finished exchanges.
                UpdateResult? exchange = dpwa?.UpdateWait(loss.Value);

                steps.End(exchange, batch.Count, net);
                m.Batch(loss.Last, exchange);
                if (StopSignal.Token.IsCancellationRequested)
                    break;
            }
        });

        steps.Pause();
        summary.Count(meter);
        if (StopSignal.Token.IsCancellationRequested)
            break;

        // The other workers have already completed this epoch.
        if (meter.Batches == 0)
            continue;
        double seconds = meter.Seconds, accuracy = Evaluation.Accuracy(net, test);
        var result = new EpochResult(epoch, meter.Loss, accuracy, seconds);
        display.Say($"{settings.Name}: {result}");
        if (summary.Add(result))
            Checkpoint.Save(
                settings.CheckpointFile, new(settings.Model, data.Shape.ToString(), epoch, accuracy, loss.Value), net, optimizer, joined);
    }

    // Final merge: average the models of all workers. One of them saves the result.
    if (!StopSignal.Token.IsCancellationRequested)
    {
        string file = Path.Combine(Path.GetDirectoryName(settings.CheckpointFile)!, "merged.dat");
        if (joined.FinalMerge().Save(file, temporary => net.save(temporary)) is { } path)
            display.Say($"{settings.Name}: saved the merged model to {path} (test accuracy {Evaluation.Accuracy(net, test):P1})");
    }

    // Leave before the last evaluation, so that peers do not average with a worker that no longer trains.
    summary.Clock = joined.Connection.Clock;
    joined.Dispose();
    steps.Finish(net, () => Evaluation.Accuracy(net, test));
    display.Show(summary);
    return StopSignal.Token.IsCancellationRequested ? 130 : 0;

    // An epoch ends when the workers together have read all images. The last one ends with the run.
    IEnumerable<ImageBatch> BatchesOf(int epoch)
    {
        while (hasBatch && (epoch == settings.Epochs || joined.Connection.Metrics.Epoch + 1e-9 < epoch))
        {
            using ImageBatch batch = train.Augmented(indices.Current, epoch);
            yield return batch;
            hasBatch = indices.MoveNext();
        }
    }
}
