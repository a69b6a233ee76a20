namespace Dpwa.Model;

/// <summary>
/// An immutable version of the published parameters. Its memory is reused only when no reader has a lease on it.
/// </summary>
internal sealed class Snapshot : IPayload
{
    private readonly PayloadBuffer _buffer;
    private readonly ISnapshotMemory? _memory;
    private readonly int _index;
    private int _leases;

    /// <summary>Creates an empty snapshot with memory for a layout.</summary>
    public Snapshot(ParameterLayout layout)
    {
        ArgumentNullException.ThrowIfNull(layout);
        Layout = layout;
        _buffer = new PayloadBuffer(layout.PayloadLength);
    }

    internal Snapshot(ParameterLayout layout, PayloadBuffer buffer, ISnapshotMemory memory, int index) =>
        (Layout, _buffer, _memory, _index) = (layout, buffer, memory, index);

    /// <summary>The layout of the parameters.</summary>
    public ParameterLayout Layout { get; }

    /// <summary>
    /// The number of the snapshot, counted from the start of the worker. It is set as soon as the parameters are written, before any peer
    /// is told.
    /// </summary>
    public ulong Sequence
    {
        get;
        internal set
        {
            field = value;
            _memory?.EndWrite(_index, value);
        }
    }

    /// <summary>The version of the model when the worker published the snapshot.</summary>
    public ModelVersion Version { get; internal set; }

    /// <summary>The worker's loss when it published the snapshot.</summary>
    public double Loss { get; internal set; }

    /// <summary>The number of steps that the worker had started when it published the snapshot.</summary>
    public ulong Round { get; internal set; }

    /// <summary>The time of publication, by the worker's own time.</summary>
    public TimeSpan PublishedAt { get; internal set; }

    /// <inheritdoc/>
    public long Length => _buffer.Length;

    /// <summary>Whether a reader has a lease.</summary>
    public bool IsLeased => Volatile.Read(ref _leases) > 0;

    /// <summary>The memory, for a body that arrives in it.</summary>
    internal PayloadBuffer Buffer => _buffer;

    /// <inheritdoc/>
    public Memory<byte> Segment(int index) => _buffer.Segment(index);

    /// <summary>
    /// Takes a lease. Only on the published snapshot or by its writer, so a lease never races with a writer.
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
