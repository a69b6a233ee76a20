using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace Dpwa.Gpu;

/// <summary>Trains a channels-last CNN with BatchNorm, first alone and then with a peer and one NaN batch, and compares the two.</summary>
internal sealed class Check
{
    private const int Classes = 10;
    private const int BatchSize = 32;
    private const int StepsPerWorker = 200;
    private const int NanStep = 40;
    private const double LearningRate = 3e-3;

    private readonly ScalarType _type;
    private readonly Tensor _prototypes;

    private Check(ScalarType type)
    {
        _type = type;
        manual_seed(0);
        _prototypes = randn(Classes, 3, 4, 4).to(Trial.Device);
    }

    /// <summary>Returns false if this worker has saved the model, and a check has failed.</summary>
    public static bool Run(ScalarType type) => new Check(type).Compare();

    private static void ToChannelsLast(Module net)
    {
        using IDisposable noGradients = no_grad();
        foreach (Parameter kernel in net.parameters().Where(one => one.dim() == 4))
            kernel.set_(kernel.permute(0, 2, 3, 1).contiguous().permute(0, 3, 1, 2));
    }

    private bool Compare()
    {
        double alone = TrainAlone();
        Sequential net = CreateModel();
        ToChannelsLast(net);
        AdamW optimizer = optim.AdamW(net.parameters(), LearningRate);
        Trial.Exchange("ready");
        int[] batches = [.. Enumerable.Range(0, 2 * StepsPerWorker)];
        using var training = DpwaTraining.Join(net, optimizer, batches, epochs: 1, options: Trial.Options);
        bool hasOwnNoise = false;
        int asynchronous = 0;
        string method = "";
        foreach (int _ in training.Epochs.SelectMany(_ => training.Loader))
        {
            using DisposeScope scope = NewDisposeScope();
            if (training.StepsTaken == 0)
            {
                string noise = $"{rand(1, device: Trial.Device).ToDouble()}";
                hasOwnNoise = Trial.Exchange("noise", noise) != noise;
            }

            Tensor loss = Loss(net, BatchSize, factor: Trial.Rank == 1 && training.StepsTaken == NanStep ? double.NaN : 1);
            optimizer.zero_grad();
            loss.backward();
            training.Step(loss);
            WorkerDecisions decisions = Trial.DecisionsOf(training);
            asynchronous += decisions.StagesAsynchronously ? 1 : 0;
            method = decisions.Method;
        }

        MergeResult result = training.Finish();
        string? path = result.Save("model.dat", path => Contiguous(net).save(path));
        if (path is null)
            return true;

        Sequential saved = CreateModel();
        saved.load(path);
        double together = Evaluate(saved);
        double share = (double)asynchronous / training.StepsTaken;
        (bool Holds, string Fault)[] checks =
        [
            (together < 1.25 * alone + 0.05, "learned less than alone"),
            (result.Merged == 1, "a worker is missing from the merge"),
            (share > 0.5, "staging was synchronous"),
            (hasOwnNoise, "the workers have the same noise"),
        ];
        string[] faults = [.. checks.Where(one => !one.Holds).Select(one => one.Fault)];
        string verdict = faults is [] ? "passed" : $"FAILED: {string.Join(", ", faults)}";
        Trial.Report(method, $"{_type}", $"{alone:F3}", $"{together:F3}", $"{asynchronous} of {training.StepsTaken}", verdict);
        return faults is [];
    }

    private double TrainAlone()
    {
        Sequential net = CreateModel();
        ToChannelsLast(net);
        AdamW optimizer = optim.AdamW(net.parameters(), LearningRate);
        for (int step = 0; step < 2 * StepsPerWorker; step++)
        {
            using DisposeScope scope = NewDisposeScope();
            optimizer.zero_grad();
            Loss(net, BatchSize).backward();
            optimizer.step();
        }

        return Evaluate(net);
    }

    /// <summary>Also seeds the device, as a program does that wants to be reproducible.</summary>
    private Sequential CreateModel()
    {
        manual_seed(1);
        cuda.manual_seed_all(1);
        Sequential net = Sequential(
            Conv2d(3, 16, 3, padding: 1), BatchNorm2d(16), ReLU(), Conv2d(16, 32, 3, padding: 1), BatchNorm2d(32), ReLU(),
            Flatten(), Dropout(0.1), Linear(32 * 4 * 4, Classes));
        return net.to(Trial.Device, _type);
    }

    /// <summary>TorchSharp can save only contiguous tensors.</summary>
    private Sequential Contiguous(Sequential net)
    {
        Sequential copy = CreateModel();
        copy.load_state_dict(net.state_dict());
        return copy;
    }

    /// <summary>Returns the loss of fresh samples, each of which is the prototype of its class with noise from the device.</summary>
    private Tensor Loss(Sequential net, int samples, double factor = 1)
    {
        Tensor labels = randint(Classes, [samples], ScalarType.Int64, Trial.Device);
        Tensor prototypes = _prototypes.index_select(0, labels);
        Tensor images = (prototypes + 2 * randn_like(prototypes)) * factor;
        return functional.cross_entropy(net.forward(images.to(_type)).to(ScalarType.Float32), labels);
    }

    private double Evaluate(Sequential net)
    {
        using DisposeScope scope = NewDisposeScope();
        using IDisposable noGradients = no_grad();
        manual_seed(2);
        cuda.manual_seed_all(2);
        net.eval();
        return Loss(net, samples: 4096).ToDouble();
    }
}
