using System.Runtime.InteropServices;
using Dpwa.Tensors.Staging;
using Dpwa.TorchSharp.Binding;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Binding;

/// <summary>Tests the transfers that a step queues, with tensors in host memory.</summary>
public sealed class DeviceQueueTests : IDisposable
{
    private readonly List<ModuleParameterSet> _sets = [];

    public void Dispose() => _sets.ForEach(set => set.Dispose());

    [Theory]
    [InlineData(ScalarType.Float32, false)]
    [InlineData(ScalarType.Float64, true)]
    [InlineData(ScalarType.Float16, false)]
    [InlineData(ScalarType.BFloat16, true)]
    public void Reads_additions_and_updates_take_effect_in_their_order(ScalarType type, bool isPermuted)
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor live = isPermuted ? zeros(4, 2, 3, type).permute(1, 2, 0) : zeros(30, type).narrow(0, 3, 24).view(2, 3, 4);
        live.copy_(arange(24).view(2, 3, 4));
        IDeviceQueue queue = QueueOf(new Bag(("w", new Parameter(live.alias()))));
        int size = type.ElementSize();
        TensorRange middle = new(0, 3 * size, 15 * size);

        // The first read goes to the place from which the addition comes.
        full([15], 10, type).bytes.CopyTo(queue.Buffer(0));
        Write(queue.Buffer(2), new IndexUpdate(4, Scale: 0.5f, Offset: 1), new IndexUpdate(23, Scale: 0, Offset: -1));
        DeviceTransfer[] transfers =
        [
            new(TransferAction.Read, middle, 0, 0),
            new(TransferAction.Add, middle, 0, 0),
            new(TransferAction.Update, new(0, 0, 2 * IndexUpdate.Size), 2, 0),
            new(TransferAction.Read, new(0, 0, 5 * size), 0, 128),
            new(TransferAction.Read, new(0, 5 * size, 19 * size), 0, 192),
        ];
        Assert.True(queue.TryQueue(transfers, ticket: 1));

        Tensor expected = arange(24, type);
        Assert.Equal(expected[3..18].bytes, queue.Buffer(0)[..(15 * size)]);
        expected[3..18].add_(10);
        expected[4].fill_(8);
        expected[23].fill_(-1);
        Assert.Equal(expected.bytes, live.contiguous().bytes);
        Assert.Equal(expected[..5].bytes, queue.Buffer(0).Slice(128, 5 * size));
        Assert.Equal(expected[5..].bytes, queue.Buffer(0).Slice(192, 19 * size));
    }

    [Fact]
    public void Neighbors_in_a_buffer_may_have_different_types()
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor narrow = ones(4, ScalarType.BFloat16), wide = full([1], 1 + 1e-12, ScalarType.Float64);
        IDeviceQueue queue = QueueOf(new Bag(("narrow", new Parameter(narrow.alias())), ("wide", new Parameter(wide.alias()))));
        Write(queue.Buffer(2), new IndexUpdate(3, Scale: 2, Offset: 1), new IndexUpdate(0, Scale: 1, Offset: 1));
        DeviceTransfer[] transfers =
        [
            new(TransferAction.Update, new(0, 0, IndexUpdate.Size), 2, 0),
            new(TransferAction.Update, new(1, 0, IndexUpdate.Size), 2, IndexUpdate.Size),
            new(TransferAction.Read, new(0, 0, 8), 0, 0),
            new(TransferAction.Read, new(1, 0, 8), 0, 8),
        ];
        queue.TryQueue(transfers, ticket: 1);

        Assert.Equal([1f, 1, 1, 3], narrow.to(ScalarType.Float32).data<float>().ToArray());
        Assert.Equal(2 + 1e-12, wide.item<double>(), 1e-15);
        Assert.Equal([.. narrow.bytes, .. wide.bytes], queue.Buffer(0)[..16].ToArray());
    }

    [Fact]
    public void A_variance_falls_by_at_most_half()
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor variance = full([2], 4f);
        IDeviceQueue queue = QueueOf(new Bag(("w", new Parameter(variance.alias()))));
        Write(queue.Buffer(1), -1f, -5f);
        queue.TryQueue([new(TransferAction.AddToVariance, new(0, 0, 8), 1, 0)], ticket: 1);
        Assert.Equal([3f, 2], variance.data<float>().ToArray());
    }

    [Fact]
    public void A_replaced_tensor_is_followed_and_another_type_is_refused()
    {
        using Linear net = nn.Linear(1, 1, hasBias: false).Filled(1);
        IDeviceQueue queue = QueueOf(net);
        DeviceTransfer[] read = [new(TransferAction.Read, new(0, 0, 4), 0, 0)];
        Assert.True(queue.TryQueue(read, ticket: 1));

        net.weight = new Parameter(full([1, 1], 7f));
        Assert.True(queue.TryQueue(read, ticket: 2));
        Assert.Equal(7, MemoryMarshal.Read<float>(queue.Buffer(0)));

        net.to(ScalarType.Float64);
        Assert.False(queue.TryQueue(read, ticket: 3));
        ((IParameterSet)queue).Synchronize();
        Assert.False(queue.CanQueue);
    }

    [Fact]
    public void Buffers_are_added_on_request_and_replace_the_host_copy()
    {
        using Linear net = nn.Linear(4, 4);
        IDeviceQueue queue = QueueOf(net);
        _sets[0].Load();
        queue.WantBuffers(1000);
        Assert.Equal(IDeviceQueue.MinBuffers, queue.Buffers);
        queue.TryQueue([], ticket: 1);
        Assert.Equal((IDeviceQueue.MaxBuffers, 0), (queue.Buffers, _sets[0].Staging.MemoryBytes));
    }

    [Fact]
    public void A_model_in_host_memory_gets_no_buffers()
    {
        using Linear net = nn.Linear(4, 4);
        IDeviceQueue queue = QueueOf(net, SimulatedGpu.None);
        Assert.Equal((false, 0), (queue.CanQueue, queue.Buffers));
    }

    [Fact]
    public void The_tickets_of_a_second_connection_start_again()
    {
        using Linear net = nn.Linear(4, 4);
        IDeviceQueue queue = QueueOf(net);
        Assert.True(queue.TryQueue([], ticket: 9) && _sets[0].Queue.TryReport());
        Assert.True(queue.TryQueue([], ticket: 1) && _sets[0].Queue.TryReport());
    }

    [Fact]
    public async Task Another_thread_reports_a_ticket_and_its_exception_reaches_the_training_thread()
    {
        using Linear net = nn.Linear(4, 4);
        IDeviceQueue queue = QueueOf(net, SimulatedGpu.InRealTime);
        var arrived = new TaskCompletionSource<(long, string?)>(TaskCreationOptions.RunContinuationsAsynchronously);
        queue.Arrived = ticket =>
        {
            arrived.SetResult((ticket, Thread.CurrentThread.Name));
            throw new ArithmeticException();
        };
        queue.TryQueue([], ticket: 7);

        Assert.Equal((7, "dpwa-staging"), await arrived.Task);
        _sets[0].Queue.Stop();
        Assert.Throws<ArithmeticException>(_sets[0].Synchronize);
    }

    [Fact]
    public void A_frozen_tensor_that_changes_is_reported_one_step_late()
    {
        using Tensor frozen = zeros(3);
        using var watch = new FrozenWatch(() => [("frozen", frozen)]);
        Assert.Empty(watch.Step(isLate: true));
        frozen.fill_(1);
        Assert.Empty(watch.Step(isLate: true));
        Assert.Equal(["frozen"], watch.Step(isLate: true));
    }

    [Fact]
    public void A_late_read_returns_the_value_that_the_tensor_had_in_the_last_step()
    {
        using Tensor loss = tensor(1.0);
        using var read = new LateRead();
        Assert.Equal(double.NaN, read.Read(loss, isLate: true));
        Assert.Equal(1, read.Read(loss.fill_(2), isLate: true));
        Assert.Equal(3, read.Read(loss.fill_(3), isLate: false));
        Assert.Equal(double.NaN, read.Read(loss, isLate: true));
    }

    private static void Write<T>(Span<byte> buffer, params ReadOnlySpan<T> values)
        where T : struct => MemoryMarshal.AsBytes(values).CopyTo(buffer);

    private ModuleParameterSet QueueOf(nn.Module net, SimulatedGpu gpu = SimulatedGpu.InVirtualTime)
    {
        var set = new ModuleParameterSet(net, new() { SimulatedGpu = gpu });
        _sets.Add(set);
        set.Queue.Arrived = _ => { };
        set.Synchronize();
        return set;
    }
}
