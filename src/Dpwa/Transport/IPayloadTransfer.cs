using Dpwa.Transport.Wire;

namespace Dpwa.Transport;

/// <summary>Transfers the payloads of a call: one payload, or one in each direction at the same time.</summary>
/// <remarks>
/// A received payload that is damaged or not finite is a <see cref="Failure"/>. If the connection ends, the methods throw a
/// <see cref="TransportException"/>.
/// </remarks>
internal interface IPayloadTransfer
{
    /// <summary>Sends one payload and receives another, on the connection.</summary>
    /// <param name="outgoing">The payload to send; null to send nothing.</param>
    /// <param name="incoming">The memory to receive into, or null. Its range applies to both directions.</param>
    ValueTask<Failure> MoveAsync(IPayload? outgoing, IPayloadSink? incoming);

    /// <summary>Sends or receives a part of the snapshot with a sequence number, through shared memory if the call has it.</summary>
    ValueTask<Failure> CopyAsync(IPublishedPayload? outgoing, IPayloadSink? incoming, ByteRange range, ulong sequence);

    /// <summary>
    /// Sends this worker's snapshot and receives the peer's, which has a sequence number, through shared memory if the call has it.
    /// Neither side may overwrite its snapshot until <see cref="ConfirmAsync"/> has ended.
    /// </summary>
    ValueTask<Failure> SwapAsync(IPublishedPayload outgoing, IPayloadSink incoming, ulong sequence);

    /// <summary>
    /// Exchanges receipts. Returns true if the peer could use this worker's payload. If a receipt is lost, one side may
    /// commit without the other, which no protocol can rule out (the two generals' problem).
    /// </summary>
    /// <param name="isGood">Whether this worker can use the received payload.</param>
    /// <param name="swapTime">The duration of the swap that depends on the receipts; null if no model does.</param>
    ValueTask<bool> ConfirmAsync(bool isGood, TimeSpan? swapTime = null);
}
