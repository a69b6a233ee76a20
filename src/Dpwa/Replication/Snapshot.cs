using Dpwa.Progress;
using Dpwa.Tensors;
using Dpwa.Transport.Wire;

namespace Dpwa.Replication;

/// <summary>A version of the published parameters. Its memory is reused only when no reader has a lease on it.</summary>
/// <remarks>It is immutable, unless the replica has made it the anchor of a one-way method.</remarks>
internal sealed class Snapshot(ParameterLayout layout, Func<long, int, Memory<byte>> memoryAt)
    : ParameterBuffer(layout, memoryAt), IPublishedPayload, IDisposable
{
    private int _leases;

    /// <summary>The sequence number of the snapshot, counted from the start of the worker.</summary>
    public ulong Sequence { get; internal set; }

    /// <summary>The version of the model when the worker published the snapshot.</summary>
    public ModelVersion Version { get; internal set; }

    /// <summary>The steps that the snapshot contains.</summary>
    public Ledger Ledger => field ??= new();

    /// <summary>The worker's loss when it published the snapshot.</summary>
    public double Loss { get; internal set; }

    /// <summary>The number of steps that the worker had started when it published the snapshot.</summary>
    public ulong Step { get; internal set; }

    /// <summary>The time of publication, by the worker's own time.</summary>
    public TimeSpan PublishedAt { get; internal set; }

    /// <summary>Whether a reader has a lease.</summary>
    public bool IsLeased => Volatile.Read(ref _leases) > 0;

    /// <summary>
    /// Whether a one-way method still changes the values in place, as its anchor. The version and the ledger are then those of the
    /// worker's clock, not those of the snapshot.
    /// </summary>
    public bool IsAnchor { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    bool IPublishedPayload.ChangesInPlace => IsAnchor;

    /// <summary>The snapshot as the memory for an average with a peer's parameters.</summary>
    public StreamingAverage Average => field ??= new(this);

    /// <summary>The snapshot as the memory for a peer's parameters. Disposing that ends a lease.</summary>
    public IncomingPayload Incoming => field ??= new(this);

    /// <summary>
    /// Takes a lease. Call it only on the published snapshot or as the writer, so that a lease never races with a write.
    /// </summary>
    public Snapshot Lease()
    {
        Interlocked.Increment(ref _leases);
        return this;
    }

    /// <summary>Ends a lease.</summary>
    public void Dispose()
    {
        int left = Interlocked.Decrement(ref _leases);
        if (left < 0)
            throw new InvalidOperationException("A lease was disposed twice.");
    }
}
