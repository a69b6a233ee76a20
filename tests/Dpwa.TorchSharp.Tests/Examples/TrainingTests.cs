using Dpwa.Examples.Vision;
using Dpwa.Examples.Vision.Data;
using Dpwa.Examples.Vision.Models;
using Dpwa.Examples.Vision.Training;
using Dpwa.Tests.Shared;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace Dpwa.TorchSharp.Tests.Examples;

[Collection(nameof(VisionCollection))]
public sealed class TrainingTests : IDisposable
{
    private const string Shape = "3×32×32";
    private static readonly DataSet Data = SyntheticImages.DataSet(train: 3_000, test: 500);
    private readonly TemporaryFolder _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    [Slow]
    public void LeNet_learns_synthetic_images_far_beyond_chance()
    {
        using Module<Tensor, Tensor> net = Net();
        using SGD optimizer = Optimizer(net);
        var test = new ImageBatches(Data.Test, 250);
        Assert.InRange(Evaluation.Accuracy(net, test), 0, 0.25);

        Train(net, optimizer, Data.Train, epochs: 0..3);
        Assert.InRange(Evaluation.Accuracy(net, test), 0.35, 1);
        Assert.True(net.training);
    }

    [Fact]
    public void A_resumed_training_ends_where_the_uninterrupted_one_does()
    {
        ImageSet images = Data.Train.Take(320);
        using Module<Tensor, Tensor> whole = Net();
        using SGD optimizer = Optimizer(whole);
        Train(whole, optimizer, images, epochs: 0..1);
        Checkpoint.Save(File, new("lenet", Shape, 1, 0.5, 2.25), whole, optimizer);
        Train(whole, optimizer, images, epochs: 1..2);

        using Module<Tensor, Tensor> resumed = ModelCatalog.Create("lenet", Data.Shape, 10, seed: 99);
        using SGD fresh = Optimizer(resumed);
        CheckpointInfo info = Checkpoint.Load(File, "lenet", Shape, resumed, fresh);
        Assert.Equal(new("lenet", Shape, 1, 0.5, 2.25), info);
        Train(resumed, fresh, images, epochs: info.Epoch..2);
        Assert.Equal(Flat(whole), Flat(resumed));
    }

    [Theory]
    [InlineData("preactresnet18", Shape)]
    [InlineData("lenet", "1×28×28")]
    public void A_checkpoint_of_another_model_is_rejected(string model, string images)
    {
        using Module<Tensor, Tensor> net = Net();
        using SGD optimizer = Optimizer(net);
        Checkpoint.Save(File, new(model, images, 1, 0, 0), net, optimizer);
        VisionException error = Assert.Throws<VisionException>(() => Checkpoint.Load(File, "lenet", Shape, net, optimizer));
        Assert.All([model, images, "lenet", Shape], word => Assert.Contains(word, error.Message, StringComparison.Ordinal));
    }

    private string File => _directory["w1.best"];

    private static Module<Tensor, Tensor> Net() => ModelCatalog.Create("lenet", Data.Shape, 10, seed: 1);

    private static SGD Optimizer(Module<Tensor, Tensor> net) => optim.SGD(net.parameters(), 0.02, momentum: 0.9, weight_decay: 5e-4);

    private static float[] Flat(Module net) => [.. net.parameters().SelectMany(p => p.data<float>().ToArray())];

    private static void Train(Module<Tensor, Tensor> net, SGD optimizer, ImageSet images, Range epochs)
    {
        var batches = new ImageBatches(images, 64) { Augmentation = Data.Augmentation, Seed = 1 };
        for (int epoch = epochs.Start.Value; epoch < epochs.End.Value; epoch++)
        {
            foreach (ImageBatch batch in batches.Shuffled(epoch))
            {
                using DisposeScope scope = NewDisposeScope();
                optimizer.zero_grad();
                functional.cross_entropy(net.forward(batch.Images), batch.Labels).backward();
                optimizer.step();
            }
        }
    }
}
