using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>Does not run in parallel, because torch has one random generator for the whole process.</summary>
[CollectionDefinition(nameof(RandomStateTests), DisableParallelization = true)]
[Collection(nameof(RandomStateTests))]
public sealed class RandomStateTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Averaging_does_not_change_the_random_state(bool stageAll)
    {
        using Sequential net = Nets.Convolutional();
        _ = random.manual_seed(42);
        using Tensor expected = rand(4);
        _ = random.manual_seed(42);
        using (var set = new ModuleParameterSet(net, options: null, stageAll))
        {
            set.Load();
            set.Store();
        }

        using Tensor actual = rand(4);
        Assert.Equal(expected.data<float>().ToArray(), actual.data<float>().ToArray());
    }
}
