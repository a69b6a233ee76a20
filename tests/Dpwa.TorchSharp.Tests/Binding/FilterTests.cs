using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Binding;

public sealed class FilterTests
{
    [Fact]
    public void Include_selects_matching_tensors_and_exclude_wins()
    {
        using Sequential net = Nets.Convolutional();
        using var set = new ModuleParameterSet(net, new DpwaTorchOptions { Include = ["bn.*", "f?.weight"], Exclude = ["*.running_*"] });
        Assert.Equal(["bn.weight", "bn.bias", "fc.weight"], set.Names());
    }

    [Fact]
    public void An_unmatched_filter_is_reported_with_the_available_names()
    {
        using Sequential net = Nets.Convolutional();
        var options = new DpwaTorchOptions { Include = ["fcxweight", "FC.weight", "conv.*"], Exclude = ["*.num_batches_tracked"] };
        DpwaConfigurationException error = Assert.Throws<DpwaConfigurationException>(() => new ModuleParameterSet(net, options));
        Assert.Equal(3, error.Errors.Count);
        Assert.StartsWith(
            "Include 'fcxweight' matches no tensor of the model. It has: conv.weight, conv.bias,",
            error.Errors[0].Message,
            StringComparison.Ordinal);
        Assert.StartsWith("Exclude '*.num_batches_tracked' matches no tensor", error.Errors[2].Message, StringComparison.Ordinal);

        error = Assert.Throws<DpwaConfigurationException>(() => new ModuleParameterSet(net, new DpwaTorchOptions { Exclude = ["*"] }));
        Assert.Contains("leave no tensor", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Frozen_parameters_are_opt_in_and_non_persistent_buffers_are_never_averaged()
    {
        using var net = new Bag(
            ("frozen", new Parameter(ones(2), requires_grad: false)), ("trained", new Parameter(ones(2))), ("running_mean", ones(2)));
        net.register_buffer("running_var", ones(2), persistent: false);
        using var all = new ModuleParameterSet(net, new DpwaTorchOptions { FrozenParameters = FrozenParameters.Include });
        Assert.Equal(["frozen", "trained", "running_mean"], all.Names());
        using var some = new ModuleParameterSet(net);
        Assert.Equal(["trained", "running_mean"], some.Names());
    }
}
