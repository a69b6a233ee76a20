using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>Which tensors of a model take part, and how they are read and written in place.</summary>
public sealed class ModuleParameterSetTests
{
    [Fact]
    public void Parameters_and_running_statistics_are_averaged_but_not_counters()
    {
        using Sequential net = Nets.Convolutional();
        using var set = new ModuleParameterSet(net);

        Assert.Equal(
            [
                "conv.weight float32[4,3,3,3]",
                "conv.bias float32[4]",
                "bn.weight float32[4]",
                "bn.bias float32[4]",
                "fc.weight float32[2,16]",
                "fc.bias float32[2]",
                "bn.running_mean float32[4] (statistic)",
                "bn.running_var float32[4] (statistic)",
            ],
            set.Layout.Tensors.Select(t => t.ToString()));
        set.Load();
        Assert.Equal(0, set.Staging.CopiedBytes);
    }

    [Fact]
    public void Tied_tensors_are_averaged_once_and_disjoint_views_separately()
    {
        Parameter shared = new(ones(2, 2)), whole = new(ones(4, 3));
        Tensor flat = arange(6, dtype: ScalarType.Float32);
        using var net = new Bag(
            ("tied", shared),
            ("alias", new Parameter(shared.detach())),
            ("row", new Parameter(whole.detach()[1])),
            ("whole", whole),
            ("column", new Parameter(whole.detach().narrow(1, 1, 1))),
            ("left", new Parameter(flat.narrow(0, 0, 2))),
            ("right", new Parameter(flat.narrow(0, 2, 4).view(2, 2))),
            ("empty", new Parameter(zeros(0, 3))),
            ("scalar", new Parameter(tensor(4f))));
        using var set = new ModuleParameterSet(net);
        set.Load();
        Assert.Equal(["tied", "whole", "left", "right", "scalar"], set.Names());
        Assert.Equal([2f, 3, 4, 5], set.Floats(3).ToArray());
        Assert.Equal(4f, set.Floats(4)[0]);
    }

    [Fact]
    public void An_unsupported_tensor_is_rejected_by_name()
    {
        Tensor flat = arange(6, dtype: ScalarType.Float32);
        AssertRefused("'a' and 'b' overlap in memory", ("a", flat.narrow(0, 0, 4)), ("b", flat.narrow(0, 2, 4)));
        AssertRefused("'z' has elements of type complexfloat32", ("z", zeros(2, dtype: ScalarType.ComplexFloat32)));
        AssertRefused("'e' is expanded", ("e", zeros(1).expand(3)));
        AssertRefused("'m' has no values", ("m", empty(2, device: META)));
        using Sequential nothing = nn.Sequential(("relu", nn.ReLU()));
        Assert.Throws<DpwaConfigurationException>(() => new ModuleParameterSet(nothing));

        static void AssertRefused(string why, params (string Name, Tensor Tensor)[] parameters)
        {
            using var net = new Bag([.. parameters.Select(p => (p.Name, (Tensor)new Parameter(p.Tensor)))]);
            Assert.Contains(why, Assert.Throws<ArgumentException>(() => new ModuleParameterSet(net)).Message, StringComparison.Ordinal);
        }
    }

    [Fact]
    public void A_tensor_above_the_size_limit_is_split()
    {
        Assert.SkipUnless(GC.GetGCMemoryInfo().TotalAvailableMemoryBytes > 8L << 30, "Needs memory for a tensor beyond 2 GiB.");

        // Pages that are never touched take no physical memory.
        long elements = (2L << 30) + 10;
        using var net = new Bag(("big", new Parameter(empty(elements, dtype: ScalarType.BFloat16))), ("small", new Parameter(ones(2))));
        using var set = new ModuleParameterSet(net);
        Assert.Equal(["big[0]", "big[1]", "big[2]", "big[3]", "big[4]", "small"], set.Names());
        set.Segment(4)[..2].Fill(0x40);
        using Tensor last = net.parameters().First()[elements - 10];
        Assert.Equal(3f, last.to(ScalarType.Float32).item<float>());
        Assert.Equal(20, set.Segment(4).Length);
    }

    [Fact]
    public void Load_and_Store_allocate_nothing_after_binding()
    {
        using Sequential net = Nets.Convolutional();
        using Adam optimizer = optim.Adam(net.parameters());
        using var set = new ModuleParameterSet(net, new() { Optimizer = optimizer });
        Round();
        Assert.Equal(0, Round());

        long Round()
        {
            long before = GC.GetAllocatedBytesForCurrentThread();
            for (int i = 0; i < 9; i++)
            {
                set.Load();
                for (int s = 0; s < set.Layout.Tensors.Length; s++)
                    set.Segment(s)[0] ^= 1;
                set.Store();
            }

            return GC.GetAllocatedBytesForCurrentThread() - before;
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Gradients_optimizer_state_and_tensor_objects_survive(bool stageAll)
    {
        using Linear net = nn.Linear(3, 1);
        using SGD optimizer = optim.SGD(net.parameters(), 0.1, momentum: 0.9);
        using Tensor input = ones(2, 3);
        Parameter weight = net.weight!;
        Step();
        using var set = new ModuleParameterSet(net, options: null, stageAll);
        set.Load();
        set.Floats(0).Fill(1);
        set.Store();

        Assert.Same(weight, net.weight);
        Assert.True(weight.requires_grad && weight.is_leaf);
        Assert.Equal([2f, 2, 2], weight.grad!.data<float>().ToArray());
        Step();

        // The step is 0.1 · (momentum 0.9 · 2 + gradient 2), starting from the averaged value.
        Assert.All(weight.data<float>().ToArray(), v => Assert.Equal(1 - 0.38f, v, 1e-6f));

        void Step()
        {
            optimizer.zero_grad();
            using Tensor loss = net.forward(input).sum();
            loss.backward();
            optimizer.step();
        }
    }
}
