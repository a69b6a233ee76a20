using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;

namespace Dpwa.StateTransfer;

/// <summary>Repeats the failed requests of a <see cref="Download"/> to its main peer, and decides when to give up.</summary>
/// <remarks>
/// Until the peer's first response, nearly any failure ends the download. After it, transient failures are retried until a
/// deadline passes without progress. The time of a network outage does not count towards that.
/// </remarks>
internal sealed class DownloadRetries(
    WorkerContext context, Heartbeats heartbeats, ulong peer, DownloadSource source, DownloadRequest wanted)
{
    /// <summary>The timeout is divided by this number to get the pause between two attempts.</summary>
    private const int PausesPerTimeout = 10;

    private TimeSpan _progressedAt;
    private volatile bool _hasFailed;

    /// <summary>The time since which other peers respond although this one does not; null if they do not.</summary>
    private TimeSpan? _othersRespondSince;

    /// <summary>Whether the download has been given up. Any thread may read it.</summary>
    public bool HasFailed => _hasFailed;

    /// <summary>The reason why the download has been given up.</summary>
    public Failure Failure { get; private set; }

    private bool HasResponded => source.Info is not null;

    /// <summary>Repeats a request until it succeeds, or until <see cref="HasFailed"/> is true.</summary>
    public async ValueTask RunAsync(Func<ValueTask<Failure>> ask)
    {
        Failure failure = await RepeatAsync(ask).ConfigureAwait(false);
        if (!failure.Exists)
            return;
        Failure = failure;
        _hasFailed = true;
    }

    /// <summary>Returns the failure that ends the download, or the default value if the request has succeeded.</summary>
    private async ValueTask<Failure> RepeatAsync(Func<ValueTask<Failure>> ask)
    {
        for (int attempt = 1; !IsCanceled(); attempt++)
        {
            Failure failure = await ask().ConfigureAwait(false);
            if (!failure.Exists)
            {
                _progressedAt = context.Now;
                return default;
            }

            if (!HasResponded)
            {
                // A damaged first response gets one more try. A stale worker that gave up at once would train on, and soon have
                // too many steps of its own to count as stale.
                bool isDamaged = failure.Kind is FailureKind.Checksum or FailureKind.Broken;
                if (isDamaged && attempt == 1)
                    continue;
                return failure;
            }

            bool waitsForOutage = TrackOutage();
            if (waitsForOutage)
                _progressedAt = context.Now;
            if (failure.Kind == FailureKind.NotReady)
                return new(FailureKind.Broken, $"{context.Describe(peer)} no longer has the model that it was sending");
            if (!MayRetry(failure, waitsForOutage))
                return failure;
            await context.PauseAsync(context.Options.Timeout / PausesPerTimeout).ConfigureAwait(false);
        }

        return new(FailureKind.Leaving, "the download was canceled");
    }

    private bool IsCanceled() => HasResponded && (context.IsClosing || !wanted.IsWanted());

    private bool MayRetry(Failure failure, bool waitsForOutage)
    {
        if (!waitsForOutage && heartbeats.View.IsGone(peer))
            return false;
        if (context.Peers.Find(peer) is null)
            return false;
        return failure.IsTransient && context.Now <= _progressedAt + context.Deadline;
    }

    /// <summary>Notes who responds, and logs a suspect peer. Returns true if the download should wait for it to return.</summary>
    private bool TrackOutage()
    {
        if (!heartbeats.Liveness.MayBeInOutage(peer))
        {
            _othersRespondSince = null;
            return false;
        }

        // Any peer can provide a copy. But after an outage, the peers reconnect one after the other, so this one gets a little time.
        if (wanted.Purpose == FetchPurpose.Copy && DoOthersRespond())
        {
            _othersRespondSince ??= context.Now;
            return context.Now <= _othersRespondSince + 2 * context.Options.Timeout;
        }

        _othersRespondSince = null;
        if (heartbeats.View.StatusOf(peer) == MemberStatus.Suspect)
        {
            string name = context.NameOf(peer);
            context.Log.Once("silent", name)?
                .WaitsForSilent(name, "download of its model", context.Options.OutageTimeout.TotalSeconds);
        }

        return true;
    }

    private bool DoOthersRespond() =>
        heartbeats.View.Alive.Any(other => !heartbeats.Liveness.MayBeInOutage(other.Id));
}
