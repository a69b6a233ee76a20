using System.Runtime.InteropServices;
using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Simulation.Machines;

/// <summary>A model that the engine reaches as it reaches one on a GPU: by jobs, whose reads it gets with a delay.</summary>
/// <param name="live">The tensors.</param>
/// <param name="later">Runs an action after the delay.</param>
internal sealed class VirtualGpu(IParameterSet live, Action<Action> later) : VirtualModel(live), IDeviceQueue
{
    /// <summary>The room in a buffer for the samples, which are read twice, and the padding of each tensor.</summary>
    private const int SampleBytes = 128 << 10;
    private const int Padding = 64;

    private readonly byte[]?[] _buffers = new byte[IDeviceQueue.MaxBuffers][];

    public int Buffers => _buffers.Length;

    public bool CanQueue => true;

    public int BufferBytes => (int)Math.Min(Layout.PayloadLength + Padding * Layout.Tensors.Length + SampleBytes, 1 << 30);

    public Action<long>? Arrived { get; set; }

    public Span<byte> Buffer(int index) => _buffers[index] ??= new byte[BufferBytes];

    public void WantBuffers(int count)
    {
    }

    public bool TryQueue(ReadOnlySpan<DeviceTransfer> transfers, long ticket)
    {
        // A read may overwrite changes in its buffer that have not been applied yet.
        List<(DeviceTransfer Transfer, byte[] Bytes)> reads = [];
        foreach (DeviceTransfer transfer in transfers)
        {
            Span<byte> elements = Segment(transfer.Range.Tensor)[transfer.Range.Start..];
            if (transfer.Action == TransferAction.Read)
                reads.Add((transfer, elements[..transfer.Range.Length].ToArray()));
            else
                Change(transfer, elements, Layout.Tensors[transfer.Range.Tensor].Type);
        }

        foreach ((DeviceTransfer read, byte[] bytes) in reads)
            bytes.CopyTo(InBuffer(read));
        later(() => Arrived!(ticket));
        return true;
    }

    private Span<byte> InBuffer(DeviceTransfer transfer) => Buffer(transfer.Buffer).Slice(transfer.Offset, transfer.Range.Length);

    private void Change(DeviceTransfer transfer, Span<byte> elements, ElementType type)
    {
        Span<byte> changes = InBuffer(transfer);
        if (transfer.Action == TransferAction.Update)
        {
            foreach ((int index, float scale, float offset) in MemoryMarshal.Cast<byte, IndexUpdate>(changes))
                NarrowTypes.Set(elements, type, index, scale * NarrowTypes.Get(elements, type, index) + offset);
            return;
        }

        for (int index = 0; index < changes.Length / type.Size(); index++)
        {
            float old = NarrowTypes.Get(elements, type, index);
            float change = NarrowTypes.Get(changes, type, index);
            if (transfer.Action == TransferAction.AddToVariance)
                change = Math.Max(change, -old / 2);
            NarrowTypes.Set(elements, type, index, old + change);
        }
    }
}
