namespace Dpwa.Hosting;

/// <summary>
/// Admits one call of the training loop at a time, and none after the worker has shut down. A call that has returned early must be
/// repeated before any other: Python makes its waits in pieces, because it handles Ctrl-C only between calls.
/// </summary>
/// <param name="release">Frees the model's memory. It is called once, when the worker has shut down and no call is running.</param>
internal sealed class CallGuard(Action release)
{
    private const int Open = 0;
    private const int Closing = 1;
    private const int Closed = 2;

    private int _inUse;
    private int _state;

    /// <summary>The name of the call that has returned early, or null.</summary>
    public string? Unfinished { get; set; }

    /// <summary>Starts a call. Dispose the result to end it.</summary>
    /// <param name="name">The name of the call, if it can return early.</param>
    /// <exception cref="InvalidOperationException">Another call is running or unfinished, or the worker has shut down.</exception>
    public Scope Enter(string? name = null)
    {
        ObjectDisposedException.ThrowIf(_state != Open, typeof(Worker));
        if (Unfinished is { } unfinished && unfinished != name)
            throw new InvalidOperationException($"{unfinished} was interrupted. Repeat the call until it has finished.");
        if (Interlocked.Exchange(ref _inUse, 1) != 0)
        {
            throw new InvalidOperationException("Another thread is already using this worker. Use it from one thread at a time.");
        }

        return new(this);
    }

    /// <summary>Rejects further calls. Returns false if that has already happened.</summary>
    public bool TryBeginClose() => Interlocked.CompareExchange(ref _state, Closing, Open) == Open;

    public void EndClose()
    {
        Volatile.Write(ref _state, Closed);
        ReleaseIfLast();
    }

    /// <summary>Whichever ends last releases the memory, the call or the shutdown. It leaves <c>_inUse</c> set.</summary>
    private void ReleaseIfLast()
    {
        if (Volatile.Read(ref _state) == Closed && Interlocked.Exchange(ref _inUse, 1) == 0)
            release();
    }

    /// <summary>A running call.</summary>
    internal readonly struct Scope(CallGuard guard) : IDisposable
    {
        public void Dispose()
        {
            Interlocked.Exchange(ref guard._inUse, 0);
            guard.ReleaseIfLast();
        }
    }
}
