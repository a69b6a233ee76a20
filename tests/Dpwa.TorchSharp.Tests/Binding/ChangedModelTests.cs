using System.Text.RegularExpressions;
using Dpwa.Monitoring;
using Dpwa.Tests.Support;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Binding;

/// <summary>
/// If a model changes after its adapter was made, what peers know is still averaged, and a warning names the rest once. The training
/// ends only if the values of that rest change.
/// </summary>
public sealed class ChangedModelTests : IDisposable
{
    private readonly Growing _mine = new(1);
    private readonly Growing _theirs = new(3);

    public void Dispose()
    {
        _mine.Dispose();
        _theirs.Dispose();
    }

    [Fact]
    public void An_added_layer_is_reported_once_and_the_rest_is_averaged()
    {
        using var pair = new Pair(_mine, _theirs);
        _mine.register_module("extra", nn.Linear(2, 2));
        pair.Average();
        pair.Average();
        pair.Merge();
        Assert.Single(pair.Log).AssertIs(nameof(LogMessages.ModelHasChanged), ("Names", "extra.weight (new), extra.bias (new)"));
        Assert.Equal(_theirs.Value("body.weight"), _mine.Value("body.weight"));
    }

    [Fact]
    public void An_added_layer_that_is_frozen_or_excluded_is_not_worth_a_warning()
    {
        using var pair = new Pair(_mine, _theirs, new DpwaTorchOptions { Exclude = ["h*"] });
        Linear frozen = nn.Linear(2, 2);
        SetTrained(frozen, false);
        _mine.register_module("frozen", frozen);
        _mine.register_module("hidden", nn.Linear(2, 2));
        pair.Average();
        Assert.Empty(pair.Log);
    }

    [Fact]
    public void A_replaced_layer_is_averaged_again()
    {
        using var pair = new Pair(_mine, _theirs);
        pair.Average();
        _mine.Replace("head", nn.Linear(2, 2).Filled(7));
        pair.Merge();
        Assert.Equal((4.5f, 4.5f), (_mine.Value("head.weight"), _theirs.Value("head.weight")));
        Assert.Empty(pair.Log);
    }

    [Fact]
    public void A_removed_layer_is_reported_and_peers_keep_theirs()
    {
        using var pair = new Pair(_mine, _theirs);
        pair.Average();
        _mine.Replace("head", null);
        _theirs.Head.Filled(3);
        pair.Merge();
        Assert.Single(pair.Log).AssertIs(nameof(LogMessages.ModelHasChanged), ("Names", "head.weight (removed), head.bias (removed)"));

        // This worker had 2 when it lost the layer.
        Assert.Equal(2.5f, _theirs.Value("head.weight"));
    }

    [Fact]
    public void A_resized_layer_is_reported_and_peers_keep_theirs()
    {
        using var pair = new Pair(_mine, _theirs);
        pair.Average();
        _mine.Head.weight = new Parameter(zeros(5, 2));
        pair.Average();
        pair.Merge();
        LogEntry warning = Assert.Single(pair.Log).AssertIs(nameof(LogMessages.ModelHasChanged));
        Assert.Contains("head.weight (shape changed)", warning["Names"], StringComparison.Ordinal);
        Assert.Equal(0, _mine.Value("head.weight"));
        Assert.Equal(_theirs.Value("head.bias"), _mine.Value("head.bias"));
    }

    [Theory]
    [InlineData(ScalarType.Float64)]
    [InlineData(ScalarType.BFloat16)]
    public void A_model_that_changes_its_type_is_averaged_in_the_type_of_the_peers(ScalarType type)
    {
        using var pair = new Pair(_mine, _theirs);
        _mine.to(type);
        pair.Average();
        Assert.Equal(type, _mine.Head.weight.dtype);
        Assert.Equal(2, _mine.Value("head.weight"));
        Assert.Empty(pair.Log);
    }

    [Fact]
    public void Unfreezing_layers_logs_one_warning_with_the_remedy()
    {
        SetTrained(_mine.Head, false);
        SetTrained(_theirs.Head, false);
        using var pair = new Pair(_mine, _theirs);
        SetTrained(_mine.Head, true);
        pair.Average();
        pair.Merge();
        Assert.Single(pair.Log).AssertIs(nameof(LogMessages.UnfrozenParameters), ("Names", "head.weight, head.bias"));
    }

    [Fact]
    public void Weights_that_are_tied_later_are_averaged_once()
    {
        using var pair = new Pair(_mine, _theirs);
        _mine.Head.weight = _mine.Body.weight;
        pair.Average();
        Assert.Equal(2, _mine.Value("body.weight"));
        Assert.Empty(pair.Log);
    }

    [Fact]
    public void An_optimizer_that_no_longer_fits_the_model_is_reported_once_and_the_model_is_still_averaged()
    {
        using Adam mine = optim.Adam(_mine.parameters()), theirs = optim.Adam(_theirs.parameters());
        using var pair = new Pair(_mine, _theirs, new() { Optimizer = mine }, new() { Optimizer = theirs });
        _mine.to(ScalarType.Float64);
        pair.Average();
        pair.Merge();
        Assert.Equal(2, _mine.Value("body.weight"));
        LogEntry warning = Assert.Single(pair.Log).AssertIs(nameof(LogMessages.OptimizerIsStale));
        Assert.Contains("body.weight", warning["Names"], StringComparison.Ordinal);
    }

    [Fact]
    public void A_model_converted_to_a_wider_type_keeps_its_precision()
    {
        using var pair = new Pair(_mine, _theirs);
        _mine.to(ScalarType.Float64).Filled(1 + 1e-12);
        pair.Average();
        Assert.Equal(2 + 1e-12, _mine.Head.weight[0, 0].item<double>(), 1e-15);
    }

    [Theory]
    [InlineData("frozen", 1, "FrozenParameters to Include")]
    [InlineData("frozen", 20, "FrozenParameters to Include")]
    [InlineData("frozen", 37, "FrozenParameters to Include")]
    [InlineData("added", 1, "Finish building the model")]
    public void Parameters_that_change_and_are_not_averaged_end_the_training_and_keep_the_model(string kind, int from, string remedy)
    {
        SetTrained(_mine.Head, false);
        SetTrained(_theirs.Head.Filled(1), false);
        using var pair = new Pair(_mine, _theirs);
        Linear changing = kind == "frozen" ? _mine.Head : nn.Linear(2, 2);
        if (kind == "added")
            _mine.register_module("extra", changing);

        string error = Assert.Throws<DpwaConfigurationException>(() =>
        {
            for (int step = 1; step <= 40; step++)
                pair.Step(() => changing.Filled(step < from ? 1 : 1 + step));
            pair.Mine.FinalMerge();
        }).Message;

        Assert.Matches($@"not averaged.*\.weight, \w+\.bias\. .*{remedy}.*Exclude", error);
        Match saved = Regex.Match(error, @"net\.load\(""(.*)""\)");
        Assert.Equal(from > 1, saved.Success);
        if (!saved.Success)
            return;
        _theirs.load(saved.Groups[1].Value);
        File.Delete(saved.Groups[1].Value);
        Assert.Equal(_mine.Value("head.weight"), _theirs.Value("head.weight"));
    }

    [Theory]
    [InlineData(true, 1)]
    [InlineData(false, 1e-5)]
    public void Frozen_parameters_may_change_if_they_are_excluded_or_only_rounded(bool isExcluded, double change)
    {
        SetTrained(_mine.Head, false);
        SetTrained(_theirs.Head.Filled(1), false);
        using var pair = new Pair(_mine, _theirs, new DpwaTorchOptions { Exclude = isExcluded ? ["head.*"] : [] });
        for (int step = 1; step <= 40; step++)
            pair.Step(() => _mine.Head.Filled(1 + change * step));
        pair.Merge();
        Assert.Empty(pair.Log);
    }

    [Fact]
    public void Loading_or_converting_frozen_parameters_is_not_a_change()
    {
        SetTrained(_mine.Head, false);
        SetTrained(_theirs.Head, false);
        using var pair = new Pair(_mine, _theirs);
        _mine.Head.Filled(0.1);
        _theirs.Head.Filled(0.1);
        pair.Step();
        _mine.Head.Filled(0.3);
        pair.Mine.WeightsLoaded();
        pair.Step();
        _mine.to(ScalarType.BFloat16);
        pair.Merge();
        Assert.Empty(pair.Log);
    }

    [Fact]
    public void A_tensor_is_rebound_after_its_storage_or_strides_change()
    {
        using var net = new Bag(("w", new Parameter(zeros(2, 3), requires_grad: false)));
        using var set = new ModuleParameterSet(net, new DpwaTorchOptions { FrozenParameters = FrozenParameters.Include });
        using Tensor same = full([2, 3], 8f), turned = arange(6, dtype: ScalarType.Float32).view(3, 2);
        net.parameters().First().set_(same);
        set.Load();
        Assert.Equal(8, set.Floats(0)[5]);
        net.parameters().First().set_(turned.t());
        set.Load();
        Assert.Equal([0f, 2, 4, 1, 3, 5], set.Floats(0).ToArray());
    }

    [Fact]
    public void An_adapter_outlives_its_dispose_scope_and_throws_after_Dispose()
    {
        using Sequential net = Nets.Convolutional().Filled(4);
        ModuleParameterSet set;
        using (NewDisposeScope())
            set = new ModuleParameterSet(net, options: null, stageAll: true);
        using (NewDisposeScope())
        {
            net.to(ScalarType.Float64);
            net.to(ScalarType.Float32);
            foreach (Tensor tensor in net.parameters().Concat(net.buffers()))
                tensor.DetachFromDisposeScope();
            set.Load();
        }

        set.Load();
        Assert.Equal(4f, set.Floats(0)[0]);
        set.Store();
        set.Dispose();
        Assert.Throws<ObjectDisposedException>(set.Load);
        Assert.Throws<ObjectDisposedException>(() => _ = set.Segment(0).Length);
        Assert.False(net.parameters().First().IsInvalid);
    }

    private static void SetTrained(nn.Module layer, bool isTrained)
    {
        foreach (Parameter parameter in layer.parameters())
            parameter.requires_grad = isTrained;
    }

    /// <summary>A model with two layers that can be replaced.</summary>
    private sealed class Growing : nn.Module<Tensor, Tensor>
    {
        public Growing(double value)
            : base(nameof(Growing))
        {
            register_module("body", Body);
            register_module("head", Head);
            this.Filled(value);
        }

        public Linear Body { get; } = nn.Linear(2, 2);

        public Linear Head { get; } = nn.Linear(2, 2);

        public void Replace(string name, nn.Module? layer)
        {
            register_module(name, null!);
            if (layer is not null)
                register_module(name, layer);
        }

        public float Value(string name) => get_parameter(name)!.to(ScalarType.Float32).flatten()[0].item<float>();

        public override Tensor forward(Tensor input) => Head.forward(Body.forward(input));
    }
}
