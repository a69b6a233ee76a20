using Microsoft.Extensions.Logging;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Docs;

/// <summary>The code of the documentation, so that it is compiled. DocumentTests looks for each block here.</summary>
internal static class Snippets
{
    private static double TrainStep(int[] batch) => batch.Length;

    private static void Readme(nn.Module<Tensor, Tensor> net, OptimizerHelper optimizer, IterableDataLoader loader)
    {
        using var training = DpwaTraining.Join(net, optimizer, loader, epochs: 10);
        foreach (int epoch in training.Epochs)
        {
            foreach (var batch in training.Loader)
            {
                using var scope = NewDisposeScope();
                Tensor loss = nn.functional.cross_entropy(net.forward(batch[0]), batch[1]);
                optimizer.zero_grad();
                loss.backward();
                training.Step(loss);    // optimizer.step(), and an exchange in the background
            }
        }
        training.Finish().Save("model.dat", path => net.save(path));
    }

    private static void TorchSharpShards(nn.Module net, OptimizerHelper optimizer)
    {
        IEnumerable<string>[] files = [.. Directory.GetFiles("corpus").Order().Select(file => File.ReadLines(file))];
        using var training = DpwaTraining.JoinStream(net, optimizer, files, batchSize: 32, epochs: 2);
    }

    private static void TorchSharpScheduler(nn.Module net, OptimizerHelper optimizer, IterableDataLoader loader)
    {
        var options = new DpwaTrainingOptions
        {
            Scheduler = optim.lr_scheduler.StepLR(optimizer, 3),
            SchedulerInterval = SchedulerInterval.Epoch,
        };
        using var training = DpwaTraining.Join(net, optimizer, loader, epochs: 10, options: options);
    }

    private static RunMetrics TorchSharpLog(DpwaTraining training, RunMetrics logged)
    {
        if (training.Every(100) is { } step)
        {
            if (training.IsMain)
                Console.WriteLine($"step {step}: loss {training.Metrics.LossSince(logged):F4}");
            logged = training.Metrics;
        }

        return logged;
    }

    private static void TorchSharpCheckpoint(
        nn.Module net, OptimizerHelper optimizer, IterableDataLoader loader, DpwaTrainingOptions options,
        Func<IList<Tensor>, Tensor> Backward)
    {
        using var training = DpwaTraining.Join(net, optimizer, loader, epochs: 10, options: options);
        if (File.Exists("checkpoint.safetensors"))
            TorchCheckpoint.Load("checkpoint.safetensors", net, optimizer, training.Adapter);
        foreach (int epoch in training.Epochs)
        {
            foreach (var batch in training.Loader)
                training.Step(Backward(batch));
            if (training.IsMain)
                TorchCheckpoint.Save("checkpoint.safetensors", net, optimizer, training.Adapter);
        }
    }

    private static void TorchSharpStop(
        DpwaTraining<IList<Tensor>> training, nn.Module net, OptimizerHelper optimizer, Func<IList<Tensor>, Tensor> Backward)
    {
        foreach (var batch in training.Loader)
        {
            training.Step(Backward(batch));
            if (StopSignal.Token.IsCancellationRequested)
            {
                TorchCheckpoint.Save("checkpoint.safetensors", net, optimizer, training.Adapter);
                return;     // leaves the run; the other workers continue
            }
        }
    }

    private static void TorchSharpAdapter(nn.Module net, OptimizerHelper optimizer, int samples)
    {
        using var dpwa = new DpwaTorchAdapter(net, optimizer);
        dpwa.Follow(optim.lr_scheduler.CosineAnnealingLR(optimizer, T_max: 3000));
        double loss = 0;
        foreach (int[] batch in dpwa.Batches(samples, batchSize: 32, steps: 3000))
        {
            dpwa.UpdateSend(loss);      // starts an exchange with a peer in the background
            loss = TrainStep(batch);    // your forward pass, backward pass and optimizer step
            dpwa.UpdateWait(loss);      // applies the exchanges that have finished
        }
        dpwa.FinalMerge().Save("model.dat", path => net.save(path));
    }

    public static optim.Optimizer TorchSharpTiedWeights(nn.Module net)
    {
        var parameters = net.named_parameters().Where(p => p.name != "output.weight").Select(p => p.parameter);
        var optimizer = optim.SGD(parameters, 0.1);
        return optimizer;
    }

    private static DpwaOptions Configuration(ILoggerFactory loggers)
    {
        DpwaOptions options = DpwaOptions.Load("dpwa.yaml") with { Seed = 1, LoggerFactory = loggers };
        return options;
    }

    private static void MonitoringLogs(nn.Module net)
    {
        using ILoggerFactory loggers = LoggerFactory.Create(b => b.AddJsonConsole());
        WorkerInfo worker = WorkerInfo.Find(options => options with { LoggerFactory = loggers });
        using var dpwa = new DpwaTorchAdapter(net, worker);
    }

    private static async Task Checkpoint()
    {
        float[] x = new float[1_000];
        WorkerInfo worker = WorkerInfo.Find();
        await using var connection = new DpwaConnection(worker);
        string checkpoint = $"w{worker.Rank + 1}.safetensors";  // w1, w2, ...: one file per worker
        if (File.Exists(checkpoint))
            DpwaCheckpoint.Load(checkpoint, connection, x);     // before the first UpdateSend
        connection.Bootstrap(x);                                // copies a peer's model if it is far ahead
        // Train here. Save between UpdateWait and the next UpdateSend:
        DpwaCheckpoint.Save(checkpoint, connection, x);
    }

    private static void TorchSharpFilter()
    {
        var options = new DpwaTrainingOptions { Tensors = new() { Exclude = ["head.*"] } };
    }

    private static void OwnRule(nn.Module net)
    {
        using var dpwa = new DpwaTorchAdapter(net, WorkerInfo.Find(options => options with { Rule = new Ring() }));
    }

    internal class Ring : GossipRule
    {
        public override string? ChoosePeer(PeerChoice peers) => peers.Workers[(peers.Self + 1) % peers.Workers.Count];
    }
}
