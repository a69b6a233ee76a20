using Dpwa.Progress;

namespace Dpwa.Model;

/// <summary>An immutable version of the published parameters. Its memory is reused only when no reader has a lease on it.</summary>
/// <param name="layout">The layout.</param>
/// <param name="memoryAt">Returns the memory for an offset and a length, aligned like the tensors in it.</param>
internal sealed class Snapshot(ParameterLayout layout, Func<long, int, Memory<byte>> memoryAt) : IPayload
{
    /// <summary>A model can be larger than a span. No piece crosses a multiple of this size.</summary>
    private const long ChunkBytes = 1 << 30;

    private readonly Memory<byte>[] _chunks =
    [
        .. from index in Enumerable.Range(0, (int)((layout.PayloadLength - 1) / ChunkBytes) + 1)
           select memoryAt(index * ChunkBytes, (int)Math.Min(ChunkBytes, layout.PayloadLength - index * ChunkBytes)),
    ];

    private int _leases;

    public ParameterLayout Layout => layout;

    /// <summary>The sequence number of the snapshot, counted from the start of the worker.</summary>
    public ulong Sequence { get; internal set; }

    /// <summary>The version of the model when the worker published the snapshot.</summary>
    public ModelVersion Version { get; internal set; }

    /// <summary>The work that the snapshot contains.</summary>
    public Ledger Ledger => field ??= new();

    /// <summary>The worker's loss when it published the snapshot.</summary>
    public double Loss { get; internal set; }

    /// <summary>The number of steps that the worker had started when it published the snapshot.</summary>
    public ulong Round { get; internal set; }

    /// <summary>The time of publication, by the worker's own time.</summary>
    public TimeSpan PublishedAt { get; internal set; }

    /// <inheritdoc/>
    public long Length => Layout.PayloadLength;

    /// <summary>Whether a reader has a lease.</summary>
    public bool IsLeased => Volatile.Read(ref _leases) > 0;

    /// <summary>
    /// Whether a one-way method still changes the values in place, as its anchor. The version and the ledger are then those of the
    /// worker's clock, not those of the snapshot.
    /// </summary>
    public bool IsMutable { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>The snapshot as the memory for a peer's parameters. Disposing that ends a lease.</summary>
    public IncomingPayload Incoming => field ??= new(this, Layout);

    /// <inheritdoc/>
    public Memory<byte> Slice(long offset, long length)
    {
        Memory<byte> rest = _chunks[offset / ChunkBytes][(int)(offset % ChunkBytes)..];
        return rest[..(int)Math.Min(length, rest.Length)];
    }

    /// <summary>Leaves the memory to the garbage collector. The values must not be read afterwards.</summary>
    public void Free() => Array.Clear(_chunks);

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
