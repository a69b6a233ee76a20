using Dpwa.Benchmarks.Learning.Language;
using Dpwa.Examples.Vision.Data;
using Dpwa.Examples.Vision.Models;
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace Dpwa.Benchmarks.Learning;

/// <summary>A net and its data, and the accuracy at which the data count as learned.</summary>
/// <param name="Training">The data that the workers share.</param>
/// <param name="Test">The data for testing models.</param>
/// <param name="Create">Creates the net.</param>
/// <param name="Target">The share of the test data for which a model must give the right answer.</param>
/// <param name="MaxSteps">The number of steps after which a run gives up.</param>
internal sealed record Problem(Samples Training, Samples Test, Func<Module<Tensor, Tensor>> Create, double Target, int MaxSteps)
{
    public const string Synthetic = "synthetic", Mnist = "mnist", Cifar10 = "cifar10";
    public const string Text = "shakespeare", BatchNorm = "cifar10 with BatchNorm", RareTokens = "rare tokens";

    // Torch has one random state for the whole process.
    private static readonly Lock OneNet = new();

    /// <summary>Loads a problem by its name. The directory has a subdirectory for each data set.</summary>
    public static Problem Load(string name, string directory)
    {
        return name switch
        {
            Synthetic => Images(null, LeNet, 0.9, 500),
            Mnist => Images("mnist", LeNet, 0.965, 1500),
            Cifar10 => Images("cifar10-ci", LeNet, 0.45, 3000),
            BatchNorm => Images("cifar10-ci", NormalizedCnn, 0.45, 3000),
            RareTokens => RandomLabels(tokens: 20_000, width: 32, classes: 16),
            Text => Characters("tinyshakespeare/input.txt", 0.4, 3000),
            _ => throw new ArgumentException($"There is no problem '{name}'.", nameof(name)),
        };

        Problem Images(string? folder, Func<ImageShape, Module<Tensor, Tensor>> create, double target, int maxSteps)
        {
            var data = DataSet.Load(folder is null ? null : Path.Combine(directory, folder));
            return new(Samples.Of(data.Train), Samples.Of(data.Test), () => create(data.Shape), target, maxSteps);
        }

        Problem Characters(string file, double target, int maxSteps)
        {
            const int context = 32;
            var text = Corpus.Load(Path.Combine(directory, file));
            var shape = new GptShape(text.Tokenizer.Count, context, Layers: 2, Heads: 4, Embed: 64);
            return new(
                Samples.Of(text.Of(new(0, 1)), context, every: 1),
                Samples.Of(text.Validation, context, every: context),
                () => new Gpt(shape, random.initial_seed()),
                target,
                maxSteps);
        }
    }

    /// <summary>Creates the net. Its parameters depend only on the seed.</summary>
    public Module<Tensor, Tensor> Net(int seed)
    {
        lock (OneNet)
        {
            manual_seed(seed);
            return Create();
        }
    }

    private static LeNet LeNet(ImageShape shape) => new(shape.Channels, shape.Width);

    /// <summary>Three convolutions with BatchNorm, each of which halves the sides, and two linear layers.</summary>
    private static Module<Tensor, Tensor> NormalizedCnn(ImageShape shape)
    {
        return Sequential(
            Block(shape.Channels, 16), Block(16, 32), Block(32, 64),
            Flatten(), Linear(64 * (shape.Width / 8) * (shape.Width / 8), 64), ReLU(), Linear(64, 10));

        static Module<Tensor, Tensor> Block(int inputs, int outputs) =>
            Sequential(Conv2d(inputs, outputs, 3, stride: 2, padding: 1, bias: false), BatchNorm2d(outputs), ReLU());
    }

    /// <summary>Each token has a random label, which only its own row of an embedding can learn. The test is all tokens.</summary>
    private static Problem RandomLabels(int tokens, int width, int classes)
    {
        var random = new Random(1);
        var all = new Samples(arange(tokens), tensor(Enumerable.Range(0, tokens).Select(_ => random.NextInt64(classes)).ToArray()));
        return new(all, all, Create, Target: 0.9, MaxSteps: 3000);

        Module<Tensor, Tensor> Create()
        {
            Embedding embedding = Embedding(tokens, width);
            init.normal_(embedding.weight!, std: 0.02);
            return Sequential(embedding, Linear(width, classes));
        }
    }
}
