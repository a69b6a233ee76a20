using Dpwa.Monitoring;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Binding;

/// <summary>Of a model's buffers, only running means and variances are averaged, and those that the user names.</summary>
public sealed class BufferTests
{
    [Fact]
    public void Masks_memory_banks_and_queues_are_not_averaged()
    {
        using Bag mine = WithBuffers(1), theirs = WithBuffers(3);
        using var pair = new Pair(mine, theirs);
        pair.Average();
        pair.Merge();

        Assert.Equal((2, 2), (Value(mine, "weight"), Value(theirs, "weight")));
        Assert.Equal((2, 2), (Value(mine, "running_mean"), Value(theirs, "running_mean")));
        foreach (string name in new[] { "mask", "bank", "queue", "teacher_weight", "running_means" })
            Assert.Equal((1, 3), (Value(mine, name), Value(theirs, name)));
        Assert.Single(pair.Log).AssertIs(nameof(LogMessages.HasOtherFrozenTensors));
    }

    [Fact]
    public void A_buffer_is_named_once_it_changes()
    {
        using Bag mine = WithBuffers(1), theirs = WithBuffers(1);
        using var pair = new Pair(mine, theirs);
        pair.Average();
        Assert.Empty(pair.Log);

        mine.get_buffer("bank")!.fill_(2);
        pair.Merge();

        Assert.Single(pair.Log).AssertIs(nameof(LogMessages.OwnBuffers), ("Names", "bank"));
    }

    [Theory]
    [InlineData(true, "*", "vq.codes")]
    [InlineData(true, "*.weight", "*.codes")]
    [InlineData(false, "*")]
    [InlineData(false, "vq.*")]
    [InlineData(false, "vq*")]
    public void A_buffer_is_averaged_if_an_include_pattern_names_it(bool isAveraged, params string[] include)
    {
        using Bag one = new(("weight", new Parameter(ones(2))), ("codes", full(2, 1f)));
        using Bag two = new(("weight", new Parameter(ones(2))), ("codes", full(2, 3f)));
        using var pair = new Pair(nn.Sequential(("vq", one)), nn.Sequential(("vq", two)), new DpwaTorchOptions { Include = include });
        pair.Average();
        Assert.Equal(isAveraged ? 2 : 1, Value(one, "codes"));
        Assert.Equal(
            isAveraged, pair.Mine.Connection.ParameterSet!.Layout.Tensors.Any(t => t is { Name: "vq.codes", Role: TensorRole.Statistic }));
        Assert.Empty(pair.Log);
    }

    [Theory]
    [InlineData("ban*")]
    [InlineData("queue")]
    public void A_pattern_that_only_matches_buffers_without_selecting_them_says_why(string pattern)
    {
        using Bag net = WithBuffers(1);
        DpwaTorchOptions options = new() { Include = ["*", pattern] };
        Assert.Contains(
            "only if it has a floating-point type, and the pattern does not end with '*'",
            Assert.Throws<DpwaConfigurationException>(() => new ModuleParameterSet(net, options)).Message,
            StringComparison.Ordinal);
    }

    [Fact]
    public void Every_kind_of_normalization_has_statistics_that_are_averaged()
    {
        using Sequential net = nn.Sequential(
            ("one", nn.BatchNorm1d(2)),
            ("three", nn.BatchNorm3d(2)),
            ("instance", nn.InstanceNorm2d(2, track_running_stats: true)),
            ("own", new CustomNormalization()));
        using var set = new ModuleParameterSet(net);
        Assert.Equal(
            from layer in new[] { "instance", "one", "own", "three" }
            from statistic in new[] { "running_mean", "running_var" }
            select $"{layer}.{statistic}",
            set.Layout.Tensors.Where(t => t.Role == TensorRole.Statistic).Select(t => t.Name).Order());
    }

    [Fact]
    public void A_late_worker_copies_the_statistics_and_keeps_its_own_buffers()
    {
        using Bag late = WithBuffers(1), trained = WithBuffers(3);
        // Excluding a buffer that is not averaged anyway is no error.
        using var pair = new Pair(late, trained, new DpwaTorchOptions { Exclude = ["bank"] });
        pair.StartLate();
        Assert.Equal((3, 3, 1), (Value(late, "weight"), Value(late, "running_mean"), Value(late, "bank")));
    }

    private static Bag WithBuffers(float value) => new(
        ("weight", new Parameter(full(2, value))), ("mask", full(2, value)), ("bank", full(2, value)), ("queue", full(2, (int)value)),
        ("teacher_weight", full(2, value)), ("running_mean", full(2, value)), ("running_means", full(2, value)));

    private static float Value(Bag net, string name) =>
        (net.get_parameter(name) ?? net.get_buffer(name))![0].to(ScalarType.Float32).item<float>();

    /// <summary>A normalization of one's own, with statistics as a buffer and as a parameter that is not trained.</summary>
    private sealed class CustomNormalization : nn.Module<Tensor, Tensor>
    {
        public CustomNormalization()
            : base(nameof(CustomNormalization))
        {
            register_buffer("running_mean", zeros(2));
            register_parameter("running_var", new Parameter(ones(2), requires_grad: false));
        }

        public override Tensor forward(Tensor input) => input.alias();
    }
}
