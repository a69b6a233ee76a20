using System.Text;
using Dpwa.Execution;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.StateTransfer;

/// <summary>
/// Gives a worker that has copied a model the learning rates and the scheduler state that belong to it. A schedule that depends on a
/// metric or on the program cannot be computed from the progress. The adapters choose the format.
/// </summary>
internal sealed class ScheduleTransfer(WorkerContext context, ITransport transport)
{
    /// <summary>The maximum size of a state in UTF-8.</summary>
    private const int MaxBytes = 4096;

    private volatile string _own = "";
    private string? _copied;

    /// <summary>The state that peers get.</summary>
    public string State => _own;

    /// <summary>Whether <see cref="Take"/> has a state to return.</summary>
    public bool HasCopy => Volatile.Read(ref _copied) is not null;

    /// <summary>Sets the state of this worker's schedules. A state that is too large is not passed on.</summary>
    public void Publish(string state) => _own = Encoding.UTF8.GetByteCount(state) <= MaxBytes ? state : "";

    /// <summary>Returns the state that has arrived since the last call, which is untrusted; null if none has.</summary>
    public string? Take() => HasCopy ? Interlocked.Exchange(ref _copied, null) : null;

    /// <summary>Asks the peer whose model was copied, unless this worker's program has no use for the answer.</summary>
    public async Task FetchAsync(ulong peer)
    {
        if (_own.Length == 0 || context.Peers.Record(peer) is not { } record)
            return;
        var request = new RawMessage(MessageType.ScheduleRequest);
        if ((await transport.GetAsync(record, request, MaxBytes).ConfigureAwait(false)).Value is { } body)
            Volatile.Write(ref _copied, _own = Encoding.UTF8.GetString(body));
    }

    /// <summary>Fetches in the background, while the training continues.</summary>
    public void BeginFetch(ulong peer)
    {
        if (_own.Length > 0)
            context.RunInBackground(() => FetchAsync(peer));
    }

    public ValueTask AnswerAsync(ICall call) => _own is { Length: > 0 } state
        ? call.AnswerAsync(new RawMessage(MessageType.Schedule), Encoding.UTF8.GetBytes(state))
        : call.RefuseAsync(RefusalReason.NotReady);
}
