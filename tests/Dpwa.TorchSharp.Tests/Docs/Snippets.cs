using System.Diagnostics;
using System.IO.Compression;
using Dpwa.Data;
using Dpwa.Simulation.Training;
using Microsoft.Extensions.Logging;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Docs;

/// <summary>The code of the documentation, so that it is compiled. DocumentTests looks for each block here.</summary>
internal static class Snippets
{
    private static double Train(Tensor batch) => batch.sum().item<float>();

    private static double TrainStep(int[] batch) => batch.Length;

    private static void Readme(nn.Module net, OptimizerHelper optimizer, int samples)
    {
        using var dpwa = new DpwaTorchAdapter(net, optimizer);
        double loss = 0;
        foreach (int[] batch in dpwa.Batches(samples, batchSize: 32, steps: 3000))
        {
            dpwa.UpdateSend(loss);      // starts an exchange with a peer in the background
            loss = TrainStep(batch);    // your forward pass, backward pass and optimizer step
            dpwa.UpdateWait(loss);      // applies the exchanges that have finished
        }
        dpwa.FinalMerge().Save("model.dat", path => net.save(path));    // saves the mean of all workers
    }

    private static void TorchSharpLoop(nn.Module net, OptimizerHelper optimizer, IEnumerable<Tensor> batches, double loss)
    {
        using var dpwa = new DpwaTorchAdapter(net, optimizer);
        foreach (var batch in batches)
        {
            dpwa.UpdateSend(loss);      // starts an exchange with a peer in the background
            loss = Train(batch);        // forward, backward, optimizer.step()
            dpwa.UpdateWait(loss);      // shares this step and applies finished exchanges
        }
    }

    private static Tensor[] TorchSharpMnist()
    {
        Tensor inputs = Images("train-images-idx3-ubyte.gz"), labels = Labels("train-labels-idx1-ubyte.gz");
        Tensor testImages = Images("t10k-images-idx3-ubyte.gz"), testLabels = Labels("t10k-labels-idx1-ubyte.gz");

        static Tensor Images(string path) => Idx(path, 16).view(-1, 784).to(float32) / 255;
        static Tensor Labels(string path) => Idx(path, 8).to(int64);

        static Tensor Idx(string path, int header)
        {
            using var file = new GZipStream(File.OpenRead(path), CompressionMode.Decompress);
            using var bytes = new MemoryStream();
            file.CopyTo(bytes);
            return tensor(bytes.ToArray()[header..]);
        }

        return [inputs, labels, testImages, testLabels];
    }

    private static void TorchSharpData(DpwaTorchAdapter dpwa, int count, Action<int[]> Step)
    {
        foreach (int[] batch in dpwa.Batches(count, batchSize: 32, epochs: 10))
            Step(batch);
    }

    public static void TorchSharpDataLoader(
        DpwaTorchAdapter dpwa, Tensor images, Tensor labels, int epochs, Func<Tensor, Tensor, double> Train)
    {
        using var data = utils.data.TensorDataset(images, labels);
        var samples = ShardedSampler.ByIndex(dpwa.Shard, (int)data.Count);
        for (int epoch = 0; epoch < epochs; epoch++)
        {
            var own = samples.Epoch(epoch).Select(index => (long)index);
            using var batches = utils.data.DataLoader(data, 32, own, disposeDataset: false);
            foreach (var batch in batches)
                dpwa.Step(() => Train(batch[0], batch[1]));
        }
    }

    public static optim.Optimizer TorchSharpTiedWeights(nn.Module net)
    {
        var parameters = net.named_parameters().Where(p => p.name != "output.weight").Select(p => p.parameter);
        var optimizer = optim.SGD(parameters, 0.1);
        return optimizer;
    }

    private static void TorchSharpScaledRate(DpwaTorchAdapter dpwa, optim.Optimizer optimizer)
    {
        var rates = optimizer.ParamGroups.Select(group => (group, group.LearningRate)).ToList();
        foreach (var (group, rate) in rates)
            group.LearningRate = rate * dpwa.AdamFactor;
        optimizer.step();
        foreach (var (group, rate) in rates)
            group.LearningRate = rate;
    }

    private static void TorchSharpValidation(
        DpwaTorchAdapter dpwa, nn.Module<Tensor, Tensor> net, Tensor validationInputs, Tensor validationLabels)
    {
        net.eval();
        using (NewDisposeScope())
        using (no_grad())
        {
            Tensor loss = nn.functional.cross_entropy(net.forward(validationInputs), validationLabels);
            Console.WriteLine($"rank {dpwa.Rank}: validation loss {loss.item<float>():F4}");
        }
        net.train();
    }

    private static void TorchSharpClock(DpwaTorchAdapter dpwa, optim.Optimizer optimizer, Func<Tensor> NextBatch)
    {
        dpwa.Follow(optim.lr_scheduler.CosineAnnealingLR(optimizer, T_max: 20_000));
        foreach (long step in dpwa.Steps(20_000))
            dpwa.Step(() => Train(NextBatch()));
    }

    private static DpwaOptions Configuration(ILoggerFactory loggers)
    {
        DpwaOptions options = DpwaOptions.Load("dpwa.yaml") with { Seed = 1, LoggerFactory = loggers };
        return options;
    }

    private static void TorchSharpTest(nn.Module<Tensor, Tensor> net, Tensor testImages, Tensor testLabels)
    {
        net.eval();
        using (no_grad())
        {
            Tensor correct = net.forward(testImages).argmax(1).eq(testLabels);
            Console.WriteLine($"test accuracy: {correct.to(float32).mean().item<float>():0.0 %}");
        }
    }

    private static void TorchSharpOneCall(DpwaTorchAdapter dpwa, IEnumerable<Tensor> batches)
    {
        foreach (var batch in batches)
            dpwa.Step(() => Train(batch));
    }

    private static void SlurmStopSignal(DpwaTorchAdapter dpwa, IEnumerable<Tensor> batches)
    {
        foreach (var batch in batches)
        {
            if (StopSignal.Token.IsCancellationRequested)
                break;                              // leave the loop over epochs too, then save
            dpwa.Step(() => Train(batch));
        }
    }

    private static void MonitoringLogs(nn.Module net)
    {
        using ILoggerFactory loggers = LoggerFactory.Create(b => b.AddJsonConsole());
        WorkerInfo worker = WorkerInfo.Find(options => options with { LoggerFactory = loggers });
        using var dpwa = new DpwaTorchAdapter(net, worker);
    }

    private static void SlurmCheckpoint(DpwaTorchAdapter dpwa, nn.Module net, OptimizerHelper optimizer, string checkpoint)
    {
        if (File.Exists(checkpoint))                // one file per worker
            TorchCheckpoint.Load(checkpoint, net, optimizer, dpwa);
    }

    private static void TorchSharpCheckpoint(nn.Module net, int epochs, Action<int> TrainEpoch)
    {
        using var optimizer = optim.Adam(net.parameters());
        using var dpwa = new DpwaTorchAdapter(net, optimizer);
        string checkpoint = $"w{dpwa.Rank + 1}.safetensors";      // w1, w2, ...: one file per worker
        int first = 0;
        if (File.Exists(checkpoint))
            first = int.Parse(TorchCheckpoint.Load(checkpoint, net, optimizer, dpwa)["epoch"]) + 1;
        for (int epoch = first; epoch < epochs; epoch++)
        {
            TrainEpoch(epoch);          // calls UpdateSend and UpdateWait for each batch
            TorchCheckpoint.Save(checkpoint, net, optimizer, dpwa, new Dictionary<string, string> { ["epoch"] = $"{epoch}" });
        }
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

    private static void TorchSharpOptions(nn.Module net, OptimizerHelper optimizer)
    {
        WorkerInfo worker = WorkerInfo.Find(options => options with { ExchangeEvery = 2 });
        using var dpwa = new DpwaTorchAdapter(net, worker, new DpwaTorchOptions { Optimizer = optimizer });
    }

    private static void Gpus(nn.Module net)
    {
        WorkerInfo worker = WorkerInfo.Find();
        net.to(new Device(DeviceType.CUDA, worker.LocalRank % cuda.device_count()));
        using var optimizer = optim.Adam(net.parameters());
        using var dpwa = new DpwaTorchAdapter(net, worker, new DpwaTorchOptions { Optimizer = optimizer });
    }

    private static void TorchSharpWhole(nn.Module net, Func<Tensor> NextBatch)
    {
        const int steps = 20_000;
        using var optimizer = optim.SGD(net.parameters(), 0.1, momentum: 0.9);
        using var dpwa = new DpwaTorchAdapter(net, optimizer);
        dpwa.Follow(optim.lr_scheduler.CosineAnnealingLR(optimizer, T_max: steps));

        string checkpoint = $"w{dpwa.Rank + 1}.safetensors";      // w1, w2, ...: one file per worker
        if (File.Exists(checkpoint))
            TorchCheckpoint.Load(checkpoint, net, optimizer, dpwa);     // after creating the scheduler
        foreach (long step in dpwa.Steps(steps).TakeWhile(_ => !StopSignal.Token.IsCancellationRequested))
            dpwa.Step(() => Train(NextBatch()));

        TorchCheckpoint.Save(checkpoint, net, optimizer, dpwa);
        if (!StopSignal.Token.IsCancellationRequested)
            dpwa.FinalMerge().Save("model.dat", path => net.save(path));
    }

    private static void ByLabel(DpwaTorchAdapter dpwa, Tensor labels)
    {
        var samples = ShardedSampler.ByLabel(dpwa.Shard, labels.to(int32).data<int>().ToArray());
    }

    private static void TorchSharpFilter(nn.Module net, OptimizerHelper optimizer)
    {
        using var dpwa = new DpwaTorchAdapter(net, optimizer, new DpwaTorchOptions { Exclude = ["head.*"] });
    }

    private static void ChoosingAMethodSimulation(nn.Module[] nets, Func<nn.Module, double> Train, Func<nn.Module, double> Accuracy)
    {
        VirtualTrainer[] trainers = [.. nets.Select(net => new VirtualTrainer(new ModuleParameterSet(net), () => Train(net)))];
        var settings = new TrainingSettings { Options = GossipMethods.Options("ad-psgd"), Stragglers = new(Count: 1, Slowdown: 10) };
        var simulation = new TrainingSimulation(settings, trainers);
        int? steps = simulation.StepsUntil(() => Accuracy(nets[^1]) >= 0.965, every: 25, maxSteps: 2000);
        Console.WriteLine($"{steps} steps, {simulation.Time.TotalSeconds} s");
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
