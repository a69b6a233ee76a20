using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport;

/// <summary>The writer's side of <see cref="ISharedMemory"/>: slots of equal size, each of which holds one payload at a time.</summary>
internal interface ISlotMemory : IDisposable
{
    /// <summary>The number of slots.</summary>
    const int Count = 8;

    /// <summary>Allocates the slot with an index. Returns null if there is no more memory.</summary>
    IPayload? TryAllocate(int index);

    /// <summary>Called before a slot may be overwritten.</summary>
    void Withdraw(int index);

    /// <summary>Called when a slot has been written, with the number of its new payload.</summary>
    void Publish(int index, ulong sequence);

    /// <summary>Frees the memory at once. Nothing in this process may use it any more.</summary>
    void Free();
}
