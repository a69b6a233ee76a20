using System.Threading.Tasks.Sources;

namespace Dpwa.Exchange;

/// <summary>
/// Lets a flow of work continue where something ends: inside of <see cref="Resume"/>, on the thread that calls it. Nothing is
/// allocated, and only one flow may wait at a time, and one thread resume it.
/// </summary>
/// <param name="begin">Called when the flow has begun to wait, so that the end cannot come before; null if there is nothing to
/// do.</param>
/// <param name="host">Runs the waiting flow instead of the caller of <see cref="Resume"/>, who then goes on at once; null for the
/// caller.</param>
internal sealed class Handover(Action? begin = null, IHost? host = null) : IValueTaskSource
{
    private static readonly Action<object?> Ended = static _ => { };

    // The flow that waits; or Ended if the end has come first.
    private Action<object?>? _continue;
    private object? _state;

    /// <summary>Waits for the end. If that has come already, the flow simply goes on.</summary>
    public ValueTask WaitAsync() => Interlocked.Exchange(ref _continue, null) == Ended ? default : new(this, token: 0);

    /// <summary>Continues the waiting flow, until it waits again; or the next one that waits, if none does.</summary>
    public void Resume()
    {
        if (Interlocked.CompareExchange(ref _continue, Ended, null) is { } next && next != Ended)
            Continue(next);
    }

    private void Continue(Action<object?> next)
    {
        Volatile.Write(ref _continue, null);
        if (host is null)
            next(_state);
        else
            RunOn(host, next);
    }

    // A separate method, because a lambda that captures a variable would always allocate.
    private void RunOn(IHost host, Action<object?> next)
    {
        object? state = _state;
        host.Run(() =>
        {
            next(state);
            return default;
        });
    }

    void IValueTaskSource.GetResult(short token)
    {
    }

    ValueTaskSourceStatus IValueTaskSource.GetStatus(short token) => ValueTaskSourceStatus.Pending;

    void IValueTaskSource.OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags)
    {
        _state = state;
        if (Interlocked.CompareExchange(ref _continue, continuation, null) == Ended)
            Continue(continuation);
        else
            begin?.Invoke();
    }
}
