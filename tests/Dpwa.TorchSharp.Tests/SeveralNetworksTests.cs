using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>A GAN: two networks with their own optimizers form one worker.</summary>
public sealed class SeveralNetworksTests
{
    [Fact]
    public void Tensor_names_are_prefixed_with_the_network_index()
    {
        using Linear generator = nn.Linear(2, 3, hasBias: false), discriminator = nn.Linear(3, 1, hasBias: false);
        using SGD one = optim.SGD(generator.parameters(), 0.5, momentum: 0.9);
        using SGD two = optim.SGD(discriminator.parameters(), 2, momentum: 0.9);
        using var dpwa = new DpwaTorchAdapter(nn.Sequential(generator, discriminator), two, one);
        Assert.Equal(["0.weight", "1.weight"], dpwa.Connection.ParameterSet!.Layout.Tensors.Select(t => t.Name));
    }

    [Fact]
    public void Both_networks_are_averaged_and_each_optimizer_continues_from_the_mean()
    {
        using Linear generator = nn.Linear(2, 3).Filled(1), theirGenerator = nn.Linear(2, 3).Filled(4);
        using Sequential discriminator = Nets.Convolutional().Filled(10), theirDiscriminator = Nets.Convolutional().Filled(20);
        using SGD generatorOptimizer = optim.SGD(generator.parameters(), 0.5, momentum: 0.9);
        using SGD discriminatorOptimizer = optim.SGD(discriminator.parameters(), 2, momentum: 0.9);
        using var pair = new Pair(
            nn.Sequential(generator, discriminator), nn.Sequential(theirGenerator, theirDiscriminator));

        pair.Average();

        Assert.True(AreAll(2.5f, generator.Floating()) && AreAll(15, discriminator.Floating()));

        // The gradient of a sum is 1, so a step subtracts the learning rate.
        Step(generator, generatorOptimizer);
        Assert.True(AreAll(2, generator.parameters()) && AreAll(15, discriminator.parameters()));
        Step(discriminator, discriminatorOptimizer);
        Assert.True(AreAll(2, generator.parameters()) && AreAll(13, discriminator.parameters()));
    }

    private static void Step(nn.Module net, optim.Optimizer optimizer)
    {
        using DisposeScope scope = NewDisposeScope();
        optimizer.zero_grad();
        net.parameters().Select(parameter => parameter.sum()).Aggregate((sum, next) => sum + next).backward();
        optimizer.step();
    }

    private static bool AreAll(float expected, IEnumerable<Tensor> tensors) =>
        tensors.All(tensor => tensor.eq(expected).all().item<bool>());
}
