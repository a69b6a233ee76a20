using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Docs;

/// <summary>The code of the documentation, so that it is compiled. DocumentTests looks for each block here.</summary>
internal static class Snippets
{
    private static double TrainStep(int[] batch) => batch.Length;

    private static Tensor Backward(IList<Tensor> batch) => batch[0];

    private static (nn.Module, OptimizerHelper, IterableDataLoader) CreateModel() => default;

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

    private static void TorchSharpSchedule()
    {
        var options = new DpwaTrainingOptions { Schedule = progress => Math.Min(progress / 0.05, 1 - progress) };
    }

    private static void TorchSharpAverage(nn.Module net, nn.Module average)
    {
        var options = new DpwaTrainingOptions { MovingAverages = [new(net, average, decay: 0.999)] };
    }

    private static void TorchSharpCheckpoint(nn.Module net, OptimizerHelper optimizer, IterableDataLoader loader)
    {
        using var training = DpwaTraining.Join(net, optimizer, loader, epochs: 10, cancellationToken: StopSignal.Token);
        if (File.Exists("checkpoint.safetensors"))
            TorchCheckpoint.Load("checkpoint.safetensors", training);
        foreach (int epoch in training.Epochs)
        {
            foreach (var batch in training.Loader)
                training.Step(Backward(batch));
            if (training.IsMain || training.IsCanceled)
                TorchCheckpoint.Save("checkpoint.safetensors", training);
        }
        training.Finish().Save("model.dat", path => net.save(path));
    }

    private static void SpotPull(nn.Module net)
    {
        TorchCheckpoint.LoadWeights("model.safetensors", net);
    }

    sealed class Trainer(ILoggerFactory loggers, IConfiguration settings, IHostApplicationLifetime host) : BackgroundService
    {
        protected override async Task ExecuteAsync(CancellationToken stoppingToken)
        {
            try
            {
                await Task.Factory.StartNew(() => Train(stoppingToken), TaskCreationOptions.LongRunning);
            }
            catch (DpwaJoinException e) when (e.HasRunEnded)
            {
                Console.WriteLine(e.Message);
            }
            host.StopApplication();
        }

        private void Train(CancellationToken stoppingToken)
        {
            var (net, optimizer, loader) = CreateModel();
            var options = new DpwaTrainingOptions { LoggerFactory = loggers, Token = settings["Dpwa:Token"] };
            using var training = DpwaTraining.Join(net, optimizer, loader, epochs: 10, options: options, cancellationToken: stoppingToken);
            foreach (int epoch in training.Epochs)
            {
                foreach (var batch in training.Loader)
                    training.Step(Backward(batch));
            }
            training.Finish(stoppingToken).Save("model.dat", path => net.save(path), stoppingToken);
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
