using Dpwa.Execution;

namespace Dpwa.Transport.Rpc;

/// <summary>Serializes this worker's requests to each peer, because a connection carries one call at a time.</summary>
internal sealed class RequestQueue(Dispatcher dispatcher, IHost host)
{
    private readonly Lock _lock = new();

    /// <summary>For each peer that is being asked, the callers that wait; null if there have been none.</summary>
    private readonly Dictionary<ulong, Queue<InlineSignal>?> _waiting = [];

    /// <summary>Waits until earlier calls to a peer have ended. Call <see cref="EndTurn"/> after your call.</summary>
    public ValueTask WaitForTurnAsync(ulong peer)
    {
        lock (_lock)
        {
            if (_waiting.TryAdd(peer, null))
                return default;
        }

        return WaitInQueueAsync(peer);
    }

    public void EndTurn(ulong peer)
    {
        InlineSignal? next = null;
        lock (_lock)
        {
            if (_waiting[peer]?.TryDequeue(out next) is not true)
                _waiting.Remove(peer);
        }

        if (next is not null)
            Resume(next);
    }

    /// <summary>Continues a caller on another thread, because this one still belongs to the call that has ended.</summary>
    private void Resume(InlineSignal turn) => host.Run(() =>
    {
        using (dispatcher.Continue())
            turn.Resume();
        return default;
    });

    private async ValueTask WaitInQueueAsync(ulong peer)
    {
        var turn = new InlineSignal();
        dispatcher.BeforeWait();
        lock (_lock)
        {
            if (_waiting.TryAdd(peer, null))
                return;
            (_waiting[peer] ??= new()).Enqueue(turn);
        }

        await turn.WaitAsync().ConfigureAwait(false);
    }
}
