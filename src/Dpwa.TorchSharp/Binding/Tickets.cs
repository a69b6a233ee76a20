using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Tells how far a device has come with its queued work, without waiting for it.</summary>
/// <remarks>
/// Trick: TorchSharp has no CUDA events. But a device works in order, so a number that it copies into pinned memory arrives after
/// everything that was queued before.
/// </remarks>
internal sealed unsafe class Tickets : IDisposable
{
    private readonly Tensor _host;
    private readonly long* _arrived;

    public Tickets(Device device)
    {
        _host = HostMemory.Allocate(1, ScalarType.Int64, isPinned: device.type == DeviceType.CUDA);
        _arrived = (long*)HostMemory.AddressOf(_host);
        *_arrived = 0;
        DeviceType = device.type;
    }

    public DeviceType DeviceType { get; }

    /// <summary>The last ticket that was sent. Any thread may read it.</summary>
    public long Sent { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>The last ticket that has arrived. Any thread may read it.</summary>
    public long Arrived => Volatile.Read(ref *_arrived);

    /// <summary>Queues a ticket, which must differ from the last one.</summary>
    public void Send(long ticket, Device device)
    {
        using Scalar number = ticket;
        using Tensor onDevice = full([1], number, ScalarType.Int64, device);
        _host.copy_(onDevice, nonBlocking: true);
        Sent = ticket;
    }

    public void Dispose() => _host.Dispose();
}
