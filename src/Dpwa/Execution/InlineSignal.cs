using System.Threading.Tasks.Sources;

namespace Dpwa.Execution;

/// <summary>
/// A single-waiter signal that runs its continuation inline, on the thread that calls <see cref="Resume"/>. It allocates nothing. Only
/// one thread at a time may set it.
/// </summary>
/// <param name="begin">Called once the continuation is registered, so that the signal cannot come first; or null.</param>
/// <param name="run">Runs the continuation, so that <see cref="Resume"/> returns at once; null to run it inline.</param>
internal class InlineSignal(Action? begin = null, Action<Func<ValueTask>>? run = null) : IValueTaskSource
{
    private static readonly Action<object?> Signaled = static _ => { };

    // The continuation, or Signaled if the signal has come first.
    private Action<object?>? _continuation;
    private object? _state;

    /// <summary>Whether the signal was set before a continuation was registered.</summary>
    protected bool IsSet => Volatile.Read(ref _continuation) == Signaled;

    /// <summary>Waits for the signal. Completes synchronously if it is already set.</summary>
    public ValueTask WaitAsync() => TryReset() ? default : new(this, token: 0);

    /// <summary>Runs the continuation until its next await. Without one, the signal stays set for the next waiter.</summary>
    public void Resume()
    {
        if (Interlocked.CompareExchange(ref _continuation, Signaled, null) is { } next && next != Signaled)
            Continue(next);
    }

    /// <summary>Returns <see cref="IsSet"/>, and resets it.</summary>
    protected bool TryReset() => Interlocked.Exchange(ref _continuation, null) == Signaled;

    private void Continue(Action<object?> next)
    {
        object? state = _state;
        _state = null;
        Volatile.Write(ref _continuation, null);
        if (run is null)
            next(state);
        else
            RunOn(run, next, state);
    }

    // A separate method, because a lambda that captures a variable would always allocate.
    private static void RunOn(Action<Func<ValueTask>> run, Action<object?> next, object? state) => run(() =>
    {
        next(state);
        return default;
    });

    void IValueTaskSource.GetResult(short token)
    {
    }

    ValueTaskSourceStatus IValueTaskSource.GetStatus(short token) => ValueTaskSourceStatus.Pending;

    public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags)
    {
        _state = state;
        if (Interlocked.CompareExchange(ref _continuation, continuation, null) == Signaled)
            Continue(continuation);
        else
            begin?.Invoke();
    }
}
