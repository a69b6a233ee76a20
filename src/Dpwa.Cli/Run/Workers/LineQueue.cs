using System.Threading.Channels;

namespace Dpwa.Cli.Run.Workers;

/// <summary>
/// Hands lines to a disk, a terminal or a pager on a thread of its own, so that no worker ever waits for it. If it is too
/// slow or fails, lines are dropped, and a message reports how many.
/// </summary>
internal sealed class LineQueue<T>
{
    // Each time, up to 4096 characters are added: enough for the output of several minutes, and small compared with a model.
    private const int MaxQueued = 10_000;

    private readonly Channel<IReadOnlyList<T>> _queue = Channel.CreateUnbounded<IReadOnlyList<T>>();
    private readonly Lock _gate = new();
    private readonly Action<IReadOnlyList<T>> _write;
    private readonly Func<int, string, T> _gap;
    private readonly Task _written;
    private int _leftOut;
    private int _failed;
    private int _unwritten;

    /// <param name="write">Writes lines. It may block or throw an <see cref="IOException"/>. The first call has no lines.</param>
    /// <param name="gap">Returns the message for a number of dropped lines and the reason.</param>
    public LineQueue(Action<IReadOnlyList<T>> write, Func<int, string, T> gap)
    {
        _write = write;
        _gap = gap;
        _written = Task.Factory.StartNew(WriteAll, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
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
            // One large gap is better than many small ones.
            int room = _leftOut > 0 ? MaxQueued / 2 : MaxQueued;
            if (mayBeLeftOut && _queue.Reader.Count >= room)
            {
                _leftOut += lines.Count;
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

        return _written;
    }

    private void EndGap()
    {
        if (_leftOut == 0) return;
        Interlocked.Increment(ref _unwritten);
        _queue.Writer.TryWrite([_gap(_leftOut, Trouble!)]);
        _leftOut = 0;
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
            if (_failed > 0) _write([_gap(_failed, Trouble!)]);
            _failed = 0;
            _write(lines);
            Interlocked.Add(ref _unwritten, -lines.Count);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            _failed += lines.Count;
            Trouble = LogFile.Reason(e);
        }
    }
}
