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
        var batches = new ImageBatches(data.Train, BatchSize)
        {
            Indices = [.. Enumerable.Range(0, data.Train.Count).Where(i => classes.Contains(data.Train.Labels[i]))],
            Seed = (ulong)classes[0],
        };
        var quickTest = new ImageBatches(data.Test.Take(200), 200);

        // All workers start from the same model, so they need the same seed.
        using nn.Module<Tensor, Tensor> net = ModelCatalog.Create("lenet", data.Shape, SyntheticImages.Classes, seed: 1);
        using SGD optimizer = optim.SGD(net.parameters(), LearningRate, momentum: 0.9);
        using DpwaTorchAdapter? dpwa =
            options.Config is null ? null : new DpwaTorchAdapter(net, name, options.Config, new() { Optimizer = optimizer }); // ★

        var progress = new Progress { Worker = name, Steps = options.Steps };
        double loss = Math.Log(SyntheticImages.Classes);

        // Standard input closes when all workers have finished, or if the demo is killed.
        Task isOver = Task.Run(Console.In.ReadToEnd);

        // The workers count their steps together, so they all finish at once. A worker that trained on after the others would forget
        // their classes.
        IEnumerable<int> steps = dpwa?.Steps(options.Steps).Select(step => (int)step) ?? Enumerable.Range(0, options.Steps); // ★
        foreach ((int step, (int ownStep, ImageBatch batch)) in steps.Zip(Endless(batches).Index()))
        {
            if (isOver.IsCompleted)
                return 0;

            // With smaller steps, a worker forgets less about the other workers' classes between exchanges.
            optimizer.ParamGroups.Single().LearningRate = LearningRate * (1 - (double)step / options.Steps);
            dpwa?.UpdateSend(loss); // ★
            loss = Train(net, optimizer, batch);
            UpdateResult? mixed = dpwa?.UpdateWait(loss); // ★

            progress = progress.After(loss, mixed, dpwa?.Clock ?? 0) with { Step = step + 1 };

            // Like all accuracies in this demo, this one is measured right after averaging.
            if ((ownStep + 1) % TestEvery == 0)
                progress = progress with { Accuracy = Evaluation.Accuracy(net, quickTest) };
            if ((ownStep + 1) % ReportEvery == 0)
                progress.Write();
        }

        dpwa?.FinalMerge(loss); // ★
        double[] byClass = AccuracyByClass(net, data.Test);
        (progress with { Step = options.Steps, Finished = true, Accuracy = byClass.Average(), ByClass = byClass }).Write();

        // Keep running until all workers have finished, because the others may still need the merged model.
        isOver.Wait();
        return 0;
    }

    private static double Train(nn.Module<Tensor, Tensor> net, optim.Optimizer optimizer, ImageBatch batch)
    {
        using DisposeScope scope = NewDisposeScope();
        optimizer.zero_grad();
        Tensor loss = nn.functional.cross_entropy(net.forward(batch.Images), batch.Labels);
        loss.backward();
        optimizer.step();
        return loss.ToDouble();
    }

    private static IEnumerable<ImageBatch> Endless(ImageBatches batches) => Enumerable.Range(0, int.MaxValue).SelectMany(batches.Shuffled);

    private static double[] AccuracyByClass(nn.Module<Tensor, Tensor> net, ImageSet test) =>
        [.. Enumerable.Range(0, SyntheticImages.Classes).Select(c => Evaluation.Accuracy(net, new ImageBatches(test, 200)
        {
            Indices = [.. Enumerable.Range(0, test.Count).Where(i => test.Labels[i] == c)],
        }))];
}
