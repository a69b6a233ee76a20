using System.Runtime.InteropServices;
using Dpwa.Simulation.Machines;
using Dpwa.Tensors.Staging;

namespace Dpwa.Tests.Tensors.Staging;

/// <summary>
/// A model on a device that runs its steps and transfers later, in their order. It uses a host buffer only then, and fills the buffer of a
/// read with NaNs until then, so a buffer that is read or reused too early shows.
/// </summary>
internal sealed class QueuedWorker(ParameterLayout layout, int index, VirtualCluster cluster) : DeviceWorker(layout, index), IDeviceQueue
{
    private readonly Queue<Action> _work = [];
    private readonly Random _chance = new(index);
    private readonly List<byte[]> _buffers = [];
    private int _wantedBuffers = IDeviceQueue.MinBuffers;
    private TimeSpan _end;

    public bool CanQueue => true;

    public bool FitsModel { get; set; } = true;

    public int Buffers => _buffers.Count;

    public int BufferBytes { get; set; } = 1 << 20;

    public Action<long>? Arrived { get; set; }

    /// <summary>The longest delay of the device, and of the report that a transfer has arrived, in steps.</summary>
    public double Lag { get; set; } = 0.1;

    /// <summary>The probability that it refuses a step.</summary>
    public double Refusals { get; set; }

    /// <summary>Whether it throws instead of queuing a step.</summary>
    public bool IsOutOfMemory { get; set; }

    public int Synchronizations { get; private set; }

    private TimeSpan Delay => _chance.NextDouble() * Lag * DeviceCluster.StepTime;

    public Span<byte> Buffer(int index) => _buffers[index];

    public void WantBuffers(int count) => _wantedBuffers = Math.Min(count, IDeviceQueue.MaxBuffers);

    public override void Learn() => Enqueue(base.Learn);

    public override void Synchronize()
    {
        Synchronizations++;
        AddBuffers();
        Drain();
    }

    public override void Load(ReadOnlySpan<TensorRange> ranges)
    {
        Drain();
        base.Load(ranges);
    }

    public bool TryQueue(ReadOnlySpan<DeviceTransfer> transfers, long ticket)
    {
        if (IsOutOfMemory)
            throw new InvalidOperationException("The device is out of memory.");
        if (_chance.NextDouble() < Refusals || !FitsModel)
            return false;
        AddBuffers();
        DeviceTransfer[] all = [.. transfers];
        ILookup<bool, DeviceTransfer> byKind = all.ToLookup(transfer => transfer.Action == TransferAction.Read);
        foreach (DeviceTransfer read in byKind[true].Where(read => byKind[false].All(change => change.Buffer != read.Buffer)))
            InBuffer(read).Fill(float.NaN);
        Enqueue(() =>
        {
            Run(all);
            cluster.After(Delay, () => Arrived!(ticket));
        });
        return true;
    }

    /// <summary>Runs all queued work now.</summary>
    public void Drain()
    {
        while (_work.TryDequeue(out Action? next))
            next();
    }

    private void AddBuffers()
    {
        while (Buffers < _wantedBuffers)
            _buffers.Add(new byte[BufferBytes]);
    }

    private void Enqueue(Action work)
    {
        _work.Enqueue(work);
        _end = TimeSpan.FromTicks(Math.Max(_end.Ticks, (cluster.Now + Delay).Ticks));
        cluster.After(_end - cluster.Now, () =>
        {
            while (_work.Contains(work, ReferenceEqualityComparer.Instance))
                _work.Dequeue()();
        });
    }

    /// <summary>The reads reach the host after all changes, which may come from the same buffer.</summary>
    private void Run(DeviceTransfer[] transfers)
    {
        List<(DeviceTransfer Transfer, byte[] Bytes)> reads = [];
        foreach (DeviceTransfer transfer in transfers)
        {
            StagedBytes += transfer.Range.Length;
            if (transfer.Action == TransferAction.Read)
                reads.Add((transfer, OnDevice(transfer.Range).ToArray()));
            else
                Change(transfer);
        }

        foreach ((DeviceTransfer read, byte[] bytes) in reads)
            bytes.CopyTo(Buffer(read.Buffer)[read.Offset..]);
    }

    private void Change(DeviceTransfer transfer)
    {
        Span<float> x = Device[transfer.Range.Tensor].AsSpan(transfer.Range.Start / sizeof(float)), buffer = InBuffer(transfer);
        if (transfer.Action == TransferAction.Update)
        {
            foreach ((int index, float scale, float offset) in MemoryMarshal.Cast<float, IndexUpdate>(buffer))
                x[index] = scale * x[index] + offset;
            return;
        }

        for (int i = 0; i < buffer.Length; i++)
            x[i] += transfer.Action == TransferAction.AddToVariance ? Math.Max(buffer[i], -x[i] / 2) : buffer[i];
    }

    private Span<float> InBuffer(DeviceTransfer transfer) =>
        MemoryMarshal.Cast<byte, float>(Buffer(transfer.Buffer).Slice(transfer.Offset, transfer.Range.Length));
}
