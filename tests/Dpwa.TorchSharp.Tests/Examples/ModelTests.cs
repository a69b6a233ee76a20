using Dpwa.Examples.Vision;
using Dpwa.Examples.Vision.Data;
using Dpwa.Examples.Vision.Models;
using TorchSharp;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace Dpwa.TorchSharp.Tests.Examples;

[Collection(nameof(VisionCollection))]
public sealed class ModelTests
{
    private static readonly ImageShape Color = new(3, 32, 32);
    private static readonly ImageShape Digit = new(1, 28, 28);

    [Theory]
    [InlineData("lenet", 62_006)]
    [InlineData("preactresnet18", 11_171_146)]
    public void Each_model_has_the_published_number_of_parameters_and_takes_pictures_and_digits(string name, long parameters)
    {
        foreach (ImageShape shape in new[] { Digit, Color })
        {
            using DisposeScope scope = NewDisposeScope();
            using Module<Tensor, Tensor> net = ModelCatalog.Create(name, shape, classes: 10, seed: 0);
            Tensor scores = net.forward(zeros(2, shape.Channels, shape.Height, shape.Width));
            Assert.Equal([2, 10], scores.shape);
            Assert.True(scores.isfinite().all().ToBoolean());
            if (shape == Color)
                Assert.Equal(parameters, net.parameters().Sum(p => p.numel()));
        }
    }

    [Fact]
    public void An_unknown_model_and_images_of_another_size_are_rejected()
    {
        Assert.Throws<VisionException>(() => ModelCatalog.Create("lenet", new ImageShape(3, 64, 64), 10, 0));
        VisionException error = Assert.Throws<VisionException>(() => ModelCatalog.Create("alexnet", Color, 10, 0));
        Assert.All(ModelCatalog.All, m => Assert.Contains(m.Name, error.Message, StringComparison.Ordinal));
    }
}
