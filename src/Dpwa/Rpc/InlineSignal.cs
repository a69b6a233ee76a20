using System.Threading.Tasks.Sources;

namespace Dpwa.Rpc;

/// <summary>
/// Lets a flow of work continue where something ends: inside of <see cref="Resume"/>, on the thread that calls it. Nothing is
/// allocated, and only one flow may wait at a time, and one thread resume it.
/// </summary>
/// <param name="begin">Called when the flow has begun to wait, so that the end cannot come before; null if there is nothing to
/// do.</param>
/// <param name="host">Runs the waiting flow instead of the caller of <see cref="Resume"/>, who then goes on at once; null for the
/// caller.</param>
internal class InlineSignal(Action? begin = null, IHost? host = null) : IValueTaskSource
{
    private static readonly Action<object?> Ended = static _ => { };

    // The flow that waits; or Ended if the end has come first.
    private Action<object?>? _continue;
    private object? _state;

    /// <summary>Whether the end has come before a flow has begun to wait.</summary>
    protected bool HasEnded => Volatile.Read(ref _continue) == Ended;

    /// <summary>Waits for the end. If that has come already, the flow simply goes on.</summary>
    public ValueTask WaitAsync() => TakeEnd() ? default : new(this, token: 0);

    /// <summary>Continues the waiting flow, until it waits again; or the next one that waits, if none does.</summary>
    public void Resume()
    {
        if (Interlocked.CompareExchange(ref _continue, Ended, null) is { } next && next != Ended)
            Continue(next);
    }

    /// <summary>Returns <see cref="HasEnded"/>, and resets it.</summary>
    protected bool TakeEnd() => Interlocked.Exchange(ref _continue, null) == Ended;

    private void Continue(Action<object?> next)
    {
        (object? state, _state) = (_state, null);
        Volatile.Write(ref _continue, null);
        if (host is null)
            next(state);
        else
            RunOn(host, next, state);
    }

    // A separate method, because a lambda that captures a variable would always allocate.
    private static void RunOn(IHost host, Action<object?> next, object? state) => host.Run(() =>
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
        if (Interlocked.CompareExchange(ref _continue, continuation, null) == Ended)
            Continue(continuation);
        else
            begin?.Invoke();
    }
}
