using System.Threading.Tasks.Sources;

namespace Dpwa.Exchange;

/// <summary>
/// Lets a flow of work continue where something ends: inside of <see cref="Resume"/>, on the thread that calls it. Nothing is
/// allocated, and only one flow may wait at a time.
/// </summary>
/// <param name="begin">Called when the flow has begun to wait, so that the end cannot come before; null if there is nothing to
/// do.</param>
/// <param name="host">Runs the waiting flow instead of the caller of <see cref="Resume"/>, who then goes on at once; null for the
/// caller.</param>
internal sealed class Handover(Action? begin = null, IHost? host = null) : IValueTaskSource
{
    private Action<object?>? _continue;
    private object? _state;
    private int _hasEnded;

    /// <summary>Waits for the end. If that has come already, the flow simply goes on.</summary>
    public ValueTask WaitAsync() => Interlocked.Exchange(ref _hasEnded, 0) == 1 ? default : new(this, token: 0);

    /// <summary>Continues the waiting flow, until it waits again; or the next one that waits, if none does.</summary>
    public void Resume()
    {
        if (TryResume())
            return;

        // It may begin to wait at this moment. Of the two, at least one must see what the other has written.
        Interlocked.Exchange(ref _hasEnded, 1);
        if (Volatile.Read(ref _continue) is not null && Interlocked.Exchange(ref _hasEnded, 0) == 1)
            TryResume();
    }

    /// <summary>Continues the waiting flow, until it waits again. Returns false if none waits.</summary>
    public bool TryResume()
    {
        if (Interlocked.Exchange(ref _continue, null) is not { } next)
            return false;
        if (host is null)
            next(_state);
        else
            RunOn(host, next);
        return true;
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
        Interlocked.Exchange(ref _continue, continuation);
        if (Interlocked.Exchange(ref _hasEnded, 0) == 1)
            TryResume();
        else
            begin?.Invoke();
    }
}
