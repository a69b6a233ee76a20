namespace Dpwa.Tensors.Staging;

/// <summary>
/// A model on an asynchronous device, such as a GPU: the training thread queues transfers after a step and continues
/// without waiting. If an <see cref="IParameterSet"/> implements this, <see cref="IParameterSet.Synchronize"/> also waits
/// for those transfers.
/// </summary>
internal interface IDeviceQueue
{
    /// <summary>The number of host buffers at the start.</summary>
    const int MinBuffers = 4;

    /// <summary>The limit of that number, at which the buffers hold about as much as a large model.</summary>
    const int MaxBuffers = 16;

    /// <summary>The number of host buffers, which never falls. Any thread may read it.</summary>
    int Buffers { get; }

    /// <summary>Whether the current model can be staged in this way, as of the last <see cref="IParameterSet.Synchronize"/>.</summary>
    bool CanQueue { get; }

    /// <summary>false if the device is known to refuse the current model. A refused job loses the changes that it has taken.</summary>
    bool FitsModel => true;

    /// <summary>The size of each buffer. Once the device has been able to queue, it never changes.</summary>
    int BufferBytes { get; }

    /// <summary>
    /// Called with a ticket when its transfers and all earlier ones have completed. Never call it on the training thread.
    /// </summary>
    Action<long>? Arrived { get; set; }

    /// <summary>Returns a host buffer. Any thread may call it.</summary>
    Span<byte> Buffer(int index);

    /// <summary>Asks for at least a number of buffers, from the next <see cref="TryQueue"/> on.</summary>
    void WantBuffers(int count);

    /// <summary>Queues transfers in their order. Returns false, and queues none, if that is not possible for the current model.</summary>
    /// <param name="transfers">
    /// The changes from one buffer are adjacent. All reads have one buffer, and reach it after them. That buffer may also hold changes,
    /// but not in the place of an earlier read.
    /// </param>
    /// <param name="ticket">A number that rises with each call.</param>
    bool TryQueue(ReadOnlySpan<DeviceTransfer> transfers, long ticket);
}

/// <summary>The operation that a device applies to a range. The values are part of the C interface.</summary>
internal enum TransferAction
{
    /// <summary>Copies it into the buffer.</summary>
    Read,

    /// <summary>Adds the values in the buffer to it.</summary>
    Add,

    /// <summary>Like <see cref="Add"/>, but never reduces a value by more than half, so that a variance stays positive.</summary>
    AddToVariance,

    /// <summary>
    /// Applies the <see cref="IndexUpdate"/>s in the buffer, whose indices are distinct and count from the start of the range. The length
    /// of the range is their size in bytes.
    /// </summary>
    Update,
}

/// <summary>A range of the model and its location in a host buffer.</summary>
internal readonly record struct DeviceTransfer(TransferAction Action, TensorRange Range, int Buffer, int Offset);

/// <summary>A change of one element: <c>x[Index] ← Scale · x[Index] + Offset</c>. The layout is part of the C interface.</summary>
internal readonly record struct IndexUpdate(int Index, float Scale, float Offset)
{
    public const int Size = 12;
}
