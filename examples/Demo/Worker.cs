using Dpwa.Examples.Vision.Data;
using Dpwa.Examples.Vision.Models;
using Dpwa.Examples.Vision.Training;
using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.Examples.Demo;

/// <summary>One worker, in its own process. The lines that distribute the training are marked with ★.</summary>
internal static class Worker
{
    private const int BatchSize = 32;
    private const double LearningRate = 0.02;
    private const int ReportEvery = 10;
    private const int TestEvery = 50;

    public static int Run(DemoOptions options)
    {
        string name = options.Worker!;
        set_num_threads(1);
        DataSet data = SyntheticImages.DataSet(train: 6_000, test: 1_000);
        IReadOnlyList<int> classes = Shares.Of(name);
        int[] own = [.. Enumerable.Range(0, data.Train.Count).Where(i => classes.Contains(data.Train.Labels[i]))];
        using ImageBatch images = new ImageBatches(data.Train, BatchSize).Augmented(own, epoch: 0);
        using IterableDataLoader loader =
            utils.data.DataLoader(utils.data.TensorDataset(images.Images, images.Labels), BatchSize, shuffle: true);
        var quickTest = new ImageBatches(data.Test.Take(200), 200);

        using nn.Module<Tensor, Tensor> net = ModelCatalog.Create("lenet", data.Shape, SyntheticImages.Classes, seed: 1);
        using SGD optimizer = optim.SGD(net.parameters(), LearningRate, momentum: 0.9);
        var settings = new DpwaTrainingOptions
        {
            DivideData = false,

            // With smaller steps, a worker forgets less about the other workers' classes between exchanges.
            Scheduler = optim.lr_scheduler.LambdaLR(optimizer, step => 1 - (double)step / options.Steps),
            SchedulerInterval = SchedulerInterval.Step,
        };
        using var training = DpwaTraining.Join(net, optimizer, loader, steps: options.Steps, options: settings); // ★
        var progress = new Progress { Worker = name, Steps = options.Steps };

        // Standard input closes when all workers have finished, or if the demo is killed.
        Task isOver = Task.Run(Console.In.ReadToEnd);

        // The workers count their steps together, so they all finish at once. A worker that trained on after the others would forget
        // their classes.
        foreach (IList<Tensor> batch in training.Epochs.SelectMany(_ => training.Loader)) // ★
        {
            if (isOver.IsCompleted)
                return 0;

            double loss = Backward(net, batch);
            UpdateResult exchange = training.Step(loss); // ★
            progress = progress.After(loss, exchange, training.Adapter.Connection.Clock) with { Step = (int)training.Metrics.Step };

            // Like all accuracies in this demo, this one is measured right after averaging.
            if (training.StepsTaken % TestEvery == 0)
                progress = progress with { Accuracy = Evaluation.Accuracy(net, quickTest) };
            if (training.StepsTaken % ReportEvery == 0)
                progress.Write();
        }

        training.Finish(); // ★
        double[] byClass = AccuracyByClass(net, data.Test);
        (progress with { Step = options.Steps, Finished = true, Accuracy = byClass.Average(), ByClass = byClass }).Write();

        // Keep running until all workers have finished, because the others may still need the merged model.
        isOver.Wait();
        return 0;
    }

    private static double Backward(nn.Module<Tensor, Tensor> net, IList<Tensor> batch)
    {
        using DisposeScope scope = NewDisposeScope();
        net.zero_grad();
        Tensor loss = nn.functional.cross_entropy(net.forward(batch[0]), batch[1]);
        loss.backward();
        return loss.ToDouble();
    }

    private static double[] AccuracyByClass(nn.Module<Tensor, Tensor> net, ImageSet test) =>
        [.. Enumerable.Range(0, SyntheticImages.Classes).Select(c => Evaluation.Accuracy(net, new ImageBatches(test, 200)
        {
            Indices = [.. Enumerable.Range(0, test.Count).Where(i => test.Labels[i] == c)],
        }))];
}
