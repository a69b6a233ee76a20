using Dpwa.Examples.CharGpt.Model;
using Dpwa.Examples.CharGpt.Text;
using Dpwa.Examples.Vision.Training;
using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.Examples.CharGpt.Training;

/// <summary>Trains a model on one worker's part of the text.</summary>
internal sealed class Trainer(Settings settings, Corpus corpus, DataShard shard)
{
    private const int LinesARun = 5;
    private const double Clip = 1;
    private const double WeightDecay = 0.1;

    /// <summary>
    /// Trains and validates <paramref name="net"/>, as a worker of <paramref name="cluster"/>, or alone if that is
    /// null. Each worker reports the loss of its own model before the final merge, and one worker saves the merged model.
    /// </summary>
    public WorkerSummary Run(string name, Gpt net, DpwaOptions? cluster, Action<string> say, CancellationToken interrupted)
    {
        set_num_threads(1);
        var windows = new Windows(corpus.Of(shard), settings.Context, settings.BatchSize);
        using AdamW optimizer = Optimizer(net);
        optim.lr_scheduler.LRScheduler rate = optim.lr_scheduler.LambdaLR(optimizer, settings.RateFactor);

        // [dpwa 1 of 3] Connect to the other workers, unless this worker trains alone.
        using DpwaTorchAdapter? dpwa = cluster is null ? null : new DpwaTorchAdapter(net, name, cluster, new() { Optimizer = optimizer });
        dpwa?.Follow(rate, SchedulerInterval.Step);

        // Report a moving average of the loss to the peers, starting from the loss of random guessing.
        var loss = new MovingAverage(initial: Math.Log(corpus.Tokenizer.Count));
        int taken = 0, failed = 0;

        // Each worker draws its own windows, and the same ones in every run.
        var random = new Random(unchecked((int)settings.Seed * 1_000_003 + shard.Rank));

        // With several workers, the loop counts the steps of all of them, so a fast worker takes more steps.
        foreach (long step in dpwa?.Steps(settings.Steps) ?? Enumerable.Range(0, settings.Steps).Select(step => (long)step))
        {
            interrupted.ThrowIfCancellationRequested();
            using DisposeScope scope = NewDisposeScope();
            WindowBatch batch = windows.AtRandom(random);

            // [dpwa 2 of 3] Start an exchange with a peer in the background. In steps without an exchange, this does
            // nothing.
            dpwa?.UpdateSend(loss.Value);

            optimizer.zero_grad();
            Tensor batchLoss = net.Loss(batch.Inputs, batch.Targets);
            batchLoss.backward();
            nn.utils.clip_grad_norm_(net.parameters(), Clip);
            optimizer.step();
            if (dpwa is null)
                rate.step();
            loss.Add(batchLoss.ToDouble());

            // [dpwa 3 of 3] Share this step with the peers, and apply finished exchanges.
            UpdateResult? exchange = dpwa?.UpdateWait(loss.Value);

            if (exchange?.HasFailed == true)
                failed++;
            if (++taken % Math.Max(1, settings.Steps / LinesARun) == 0)
                say($"{name}: step {step + 1}/{settings.Steps}, loss {loss.Value:F3}");
        }

        IReadOnlyList<PeerStatus> peers = dpwa?.Peers ?? [];
        double ownLoss = Evaluation.Loss(net, corpus.Validation);
        MergeResult? merge = dpwa?.FinalMerge();
        if (settings.Save is not null)
            merge?.Save(settings.Save, path => net.save(path));
        return new(name, taken, loss.Value, ownLoss, peers.Sum(p => p.Exchanges), failed, peers.Sum(p => p.BytesReceived));
    }

    /// <summary>As in nanoGPT, weight decay applies to matrices but not to biases and norms.</summary>
    private AdamW Optimizer(Gpt net) => optim.AdamW(
        [
            new AdamW.ParamGroup(net.parameters().Where(p => p.dim() >= 2), new AdamW.Options { weight_decay = WeightDecay }),
            new AdamW.ParamGroup(net.parameters().Where(p => p.dim() < 2), new AdamW.Options { weight_decay = 0 }),
        ],
        settings.LearningRate, beta1: 0.9, beta2: 0.99);
}
