using System.Threading.Channels;

namespace Dpwa.Cli.Run.Workers;

/// <summary>
/// Hands lines to a disk, a terminal or a pager on a thread of its own, so that no worker ever waits for it. If it is too
/// slow or fails, lines are dropped, and a message reports how many.
/// </summary>
/// <remarks>
/// <see cref="WorkerGroup"/> has one queue for the console, and each <see cref="WorkerProcess"/> has one for its log. Any
/// thread may add lines. A gap is a series of lost lines. Those that found the queue full are counted under the lock, and
/// those whose write failed are counted by the writer thread. In both cases, a message takes their place once output
/// continues.
/// </remarks>
internal sealed class LineQueue<T>
{
    /// <summary>
    /// The number of batches that may wait. A batch comes from one read of up to 4096 characters, so the queue holds the
    /// output of several minutes, and is still small compared with a model.
    /// </summary>
    private const int MaxQueued = 10_000;

    private readonly Channel<IReadOnlyList<T>> _queue = Channel.CreateUnbounded<IReadOnlyList<T>>();
    private readonly Lock _gate = new();
    private readonly Action<IReadOnlyList<T>> _write;
    private readonly Func<int, string, T> _describeGap;
    private readonly Task _writerTask;
    private int _droppedLines;
    private int _failedLines;
    private int _unwritten;

    /// <param name="write">Writes lines. It may block or throw an <see cref="IOException"/>. The first call has no lines.</param>
    /// <param name="gap">Returns the message for a number of dropped lines and the reason.</param>
    public LineQueue(Action<IReadOnlyList<T>> write, Func<int, string, T> gap)
    {
        _write = write;
        _describeGap = gap;
        _writerTask = Task.Factory.StartNew(WriteAll, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
    }

    /// <summary>The number of lines that have not been written.</summary>
    public int Unwritten => Volatile.Read(ref _unwritten);

    /// <summary>The reason for the last missing line; null if none is missing.</summary>
    public string? Trouble { get; private set; }

    /// <summary>Adds lines that were read together, without waiting.</summary>
    public void Add(IReadOnlyList<T> lines, bool mayBeLeftOut = true)
    {
        lock (_gate)
        {
            Interlocked.Add(ref _unwritten, lines.Count);
            // Once lines are being dropped, wait until the queue is half empty: one large gap is better than many small ones.
            int room = _droppedLines > 0 ? MaxQueued / 2 : MaxQueued;
            if (mayBeLeftOut && _queue.Reader.Count >= room)
            {
                _droppedLines += lines.Count;
                Trouble = "writing could not keep up";
                return;
            }

            EndGap();
            _queue.Writer.TryWrite(lines);
        }
    }

    /// <summary>Ends the queue. The task completes when all lines are written, or never if writing hangs.</summary>
    public Task CompleteAsync()
    {
        lock (_gate)
        {
            EndGap();
            _queue.Writer.TryComplete();
        }

        return _writerTask;
    }

    private void EndGap()
    {
        if (_droppedLines == 0) return;
        Interlocked.Increment(ref _unwritten);
        _queue.Writer.TryWrite([_describeGap(_droppedLines, Trouble!)]);
        _droppedLines = 0;
    }

    private void WriteAll()
    {
        Write([]);
        foreach (IReadOnlyList<T> lines in _queue.Reader.ReadAllAsync().ToBlockingEnumerable()) Write(lines);
    }

    private void Write(IReadOnlyList<T> lines)
    {
        try
        {
            if (_failedLines > 0) _write([_describeGap(_failedLines, Trouble!)]);
            _failedLines = 0;
            _write(lines);
            Interlocked.Add(ref _unwritten, -lines.Count);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            _failedLines += lines.Count;
            Trouble = LogFile.Reason(e);
        }
    }
}
