using Dpwa.TorchSharp.Binding;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Binding;

/// <summary>Tests exchanges through a host buffer, with tensors in host memory and on a GPU if there is one.</summary>
public sealed class StagingTests
{
    [Fact]
    public void Transposed_and_sliced_tensors_are_staged_row_major_and_written_back_in_place()
    {
        using Tensor rows = arange(6, dtype: ScalarType.Float32).view(2, 3), whole = rows.clone();
        using var net = new Bag(
            ("turned", new Parameter(rows.t(), requires_grad: false)),
            ("column", new Parameter(whole.narrow(1, 1, 1), requires_grad: false)));
        using var set = new ModuleParameterSet(net, new DpwaTorchOptions { FrozenParameters = FrozenParameters.Include });
        set.Load();
        Assert.NotEqual(0, set.Staging.CopiedBytes);
        Assert.Equal("turned float32[3,2]", set.Layout.Tensors[0].ToString());
        Assert.Equal([0f, 3, 1, 4, 2, 5], set.Floats(0).ToArray());
        Assert.Equal([1f, 4], set.Floats(1).ToArray());

        set.Floats(0)[1] = 30;
        set.Floats(1).Fill(-1);
        set.Store();
        Assert.Equal([0f, 1, 2, 30, 4, 5], rows.data<float>().ToArray());
        Assert.Equal([0f, -1, 2, 3, -1, 5], whole.data<float>().ToArray());
    }

    [Theory]
    [InlineData("row-major")]
    [InlineData("permuted")]
    [InlineData("gaps")]
    [InlineData("wider")]
    public void Only_the_requested_ranges_are_copied(string form)
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor values = arange(24, dtype: ScalarType.Float32).view(2, 3, 4);
        using var net = new Bag(("w", new Parameter(form switch
        {
            "permuted" => zeros(4, 2, 3).permute(1, 2, 0),
            "gaps" => zeros(2, 3, 8).slice(2, 0, 8, 2),
            _ => zeros(2, 3, 4),
        })));
        using var set = new ModuleParameterSet(net, options: null, stageAll: true);
        Tensor live = (form == "wider" ? net.to(ScalarType.Float64) : net).parameters().First().detach();
        for (int start = 0; start < 24; start++)
        {
            for (int end = start + 1; end <= 24; end++)
            {
                live.copy_(values);
                long before = set.Staging.CopiedBytes;
                set.Load([Floats(0, start, end)]);
                Assert.Equal(values.data<float>().ToArray()[start..end], set.Floats(0)[start..end].ToArray());

                int written = (start + end) / 2;
                set.Floats(0).Fill(-1);
                set.Store([Floats(0, written, end)]);
                Assert.Equal(4 * (end - start + end - written), set.Staging.CopiedBytes - before);
                Assert.Equal(
                    Enumerable.Range(0, 24).Select(i => i >= written && i < end ? -1f : i),
                    live.to(ScalarType.Float32).contiguous().data<float>().ToArray());
            }
        }
    }

    [Fact]
    public void Partial_loads_do_not_add_up_to_a_copy_of_the_model()
    {
        const int Part = 2 << 20;
        const int Parts = 12;
        using var net = new Bag(("w", new Parameter(empty(Parts * Part))));
        using var set = new ModuleParameterSet(net, options: null, stageAll: true);
        Assert.Equal(0, set.Staging.MemoryBytes);
        for (int part = 0; part < Parts; part++)
        {
            set.Load([Floats(0, part * Part, (part + 1) * Part)]);
            Assert.InRange(set.Staging.MemoryBytes, 4 * Part, Staging.KeptBytes);
        }

        set.Dispose();
        Assert.Equal(0, set.Staging.MemoryBytes);
    }

    [Fact]
    public void A_range_in_a_later_chunk_of_a_large_tensor_uses_the_right_offset()
    {
        Assert.SkipUnless(GC.GetGCMemoryInfo().TotalAvailableMemoryBytes > 4L << 30, "Needs memory for two tensors beyond 1 GiB.");

        // Pages that are never touched take no physical memory.
        using var net = new Bag(("big", new Parameter(empty((ParameterLayout.MaxTensorBytes / 4) + 10))));
        using var set = new ModuleParameterSet(net, options: null, stageAll: true);
        using DisposeScope scope = NewDisposeScope();
        Tensor last = net.parameters().First().detach().narrow(0, ParameterLayout.MaxTensorBytes / 4, 4).fill_(3);
        set.Load([Floats(1, 1, 3)]);
        set.Floats(1)[2]++;
        set.Store([Floats(1, 1, 3)]);
        Assert.Equal([3f, 3, 4, 3], last.data<float>().ToArray());
    }

    [Fact]
    public void All_element_types_pass_the_host_buffer()
    {
        ScalarType[] types = [ScalarType.Float32, ScalarType.Float64, ScalarType.Float16, ScalarType.BFloat16];
        using var net = new Bag([.. types.Select((type, i) => ($"a{i}", (Tensor)new Parameter(arange(5).to(type) + i)))]);
        using var direct = new ModuleParameterSet(net);
        using var staged = new ModuleParameterSet(net, options: null, stageAll: true);
        direct.Load();
        staged.Load();
        Assert.Equal(direct.Layout.Fingerprint, staged.Layout.Fingerprint);
        for (int i = 0; i < types.Length; i++)
        {
            Assert.Equal(direct.Segment(i), staged.Segment(i));
            staged.Segment(i)[0] ^= 0x11;
            Assert.False(direct.Segment(i).SequenceEqual(staged.Segment(i)));
        }

        staged.Store();
        for (int i = 0; i < types.Length; i++)
            Assert.Equal(direct.Segment(i), staged.Segment(i));
    }

    [Fact]
    public void Autograd_notices_a_staged_write_between_forward_and_backward()
    {
        using Linear net = nn.Linear(2, 1, hasBias: false);
        using var set = new ModuleParameterSet(net, options: null, stageAll: true);
        using Tensor input = ones(1, 2, requires_grad: true);
        using Tensor loss = net.forward(input).sum();
        set.Load();
        set.Store();
        Assert.ThrowsAny<Exception>(() => loss.backward());
    }

    [Theory]
    [InlineData(ScalarType.Float32)]
    [InlineData(ScalarType.BFloat16)]
    public void A_model_that_moves_to_a_gpu_is_averaged_there(ScalarType type)
    {
        Assert.SkipUnless(cuda.is_available(), "There is no CUDA device.");
        using Sequential mine = Nets.Convolutional().to(type).Filled(1);
        using Sequential theirs = Nets.Convolutional().to(type).Filled(4);
        using var pair = new Pair(mine, theirs);
        mine.cuda();
        pair.Average();
        Assert.All(mine.Floating(), t => Assert.Equal(DeviceType.CUDA, t.device_type));
        Assert.All(mine.Floating(), t => Assert.Equal(2.5f, t.flatten()[0].cpu().to(ScalarType.Float32).item<float>()));
    }

    private static TensorRange Floats(int tensor, int start, int end) => new(tensor, 4 * start, 4 * (end - start));
}
