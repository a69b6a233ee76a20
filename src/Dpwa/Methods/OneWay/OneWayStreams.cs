using Dpwa.Execution;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Opens and closes the streams of a one-way method. Each run of the program has streams of its own.</summary>
internal sealed class OneWayStreams(
    WorkerContext context, MethodRunner runner, PeerPresence presence, Func<IStreams> create, bool sharesAnchor)
{
    /// <summary>The share of missed broadcasts beyond which a worker counts as a slow receiver.</summary>
    private const double MaxMissedShare = 0.5;

    /// <summary>The streams of the current run; null before its first step, and after its end.</summary>
    private volatile IStreams? _current;

    /// <summary>The links to the peers; null while the streams are closed.</summary>
    public INeighbors? Neighbors => _current?.Neighbors;

    /// <inheritdoc cref="IStreams.MissedShare"/>
    public double MissedShare => _current?.MissedShare ?? 0;

    public bool IsSlowReceiver => MissedShare > MaxMissedShare;

    /// <summary>The ledger of a shared anchor tells exactly what that lacks, so only other methods need this estimate.</summary>
    public bool IsModelIncomplete => !sharesAnchor && IsSlowReceiver;

    /// <summary>Opens the streams of this run. Does nothing while they are open.</summary>
    public void Open()
    {
        if (_current is not null || context.IsClosing)
            return;

        IStreams streams = create();
        runner.Connect(streams.Neighbors);
        presence.BeginConnecting();
        _current = streams;
        streams.Start();
    }

    public void ResetMissedShare() => _current?.ResetMissedShare();

    /// <summary>Answers a peer's request for a stream.</summary>
    public ValueTask AnswerAsync(ICall call) => _current?.AnswerAsync(call) ?? call.RefuseAsync(RefusalReason.Busy);

    public void Close()
    {
        Interlocked.Exchange(ref _current, null)?.Close();
        runner.Connect(null);
        runner.OutageSteps = 0;
    }
}
