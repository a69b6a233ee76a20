using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Fetches one version of a peer's model in full precision, as a series of fragments: for a late join, a takeover or the final merge. It
/// resumes after a cut, and no time limit ends it while it makes progress. The caller gets the whole model or nothing.
/// </summary>
/// <param name="worker">This worker.</param>
/// <param name="peer">The peer.</param>
/// <param name="purpose">The reason for the log, such as "to join the training".</param>
internal sealed class Download(Worker worker, PeerRecord peer, string purpose)
{
    /// <summary>The limits of the first fragment in bytes, and how many times larger than the last one the next may be.</summary>
    private const int MinBytes = 64 * 1024, MaxFirstBytes = 256 * 1024, MaxGrowth = 8;

    /// <summary>The time until the progress is first logged. Each further pause is longer by as much, up to a minute.</summary>
    private static readonly TimeSpan ReportAfter = TimeSpan.FromSeconds(3), MaxReportPause = TimeSpan.FromMinutes(1);

    private readonly ParameterLayout _layout = worker.Layout!;
    private readonly TimeSpan _began = worker.Now;
    private TimeSpan _progressedAt, _reportedAt = worker.Now, _reportPause = ReportAfter;

    /// <summary>The number of the snapshot; 0 for the newest.</summary>
    public ulong Sequence { get; init; }

    /// <summary>Whether to fetch the optimizer's state too, if the peer has published it.</summary>
    public bool WithOptimizerState { get; init; }

    /// <summary>Returns whether the caller still wants the model.</summary>
    public Func<bool> IsWanted { get; init; } = static () => true;

    /// <summary>Called after each fragment but the last.</summary>
    public Action? Progressed { get; init; }

    /// <summary>
    /// Returns how long a peer may be silent before a transfer of its model is given up: twice as long as the transfer takes. So a small
    /// model does not wait for the dead, and a large one survives a cut.
    /// </summary>
    public static TimeSpan Patience(Worker worker, PeerRecord peer)
    {
        double? rate = peer.Speed.IsKnown ? peer.Speed.RateOf(isQuantized: false) : peer.Estimate.Throughput;
        double seconds = 2 * worker.Layout!.Range(withOptimizerState: false).Length / rate ?? 0;
        return TimeSpan.FromSeconds(Math.Min(seconds, worker.Deadline.TotalSeconds));
    }

    /// <summary>Returns the model with the header of its first fragment, or the failure. The caller disposes the body.</summary>
    public async ValueTask<Response> RunAsync()
    {
        ModelRange model = _layout.Range(withOptimizerState: false), first = Next(0, model, MaxFirstBytes);
        MessageHeader request = Request(Sequence, first == model ? default : new(first));
        Response result = await FetchAsync(request, first, into: null).ConfigureAwait(false);
        if (result.Body is not { } body)
            return result;

        ModelRange all = _layout.Range(result.Header.WithOptimizerState), done = body.Range;
        for (long last = done.Length; done != all;)
        {
            ModelRange next = Next(done.EndBlock, all, MaxGrowth * last);
            Response response = await FetchAsync(Request(result.Header.Sequence, new(next)), next, body).ConfigureAwait(false);

            // A restarted peer numbers its snapshots from 1 again.
            bool isRestarted = response.IsSuccess && response.Header.Incarnation != result.Header.Incarnation;
            Failure failure = isRestarted ? new(FailureKind.NotReady, "the peer has been restarted") : response.Failure;
            if (failure.Text is null)
                (done, last) = (_layout.Range(0, next.EndBlock), next.Length);
            if (done != all && !(await MayGoOnAsync(failure, done, all).ConfigureAwait(false)))
            {
                body.Dispose();
                return new(Explain(failure));
            }
        }

        // The peer may now free its version. It cannot know by itself whether the last fragment has arrived.
        if (request.Fragment != default && !worker.IsClosing)
            (await worker.Client.AskAsync(peer, worker.Message(MessageType.Ping, peer.Id)).ConfigureAwait(false)).Body?.Dispose();
        body.Expect(all);
        return result;
    }

    /// <summary>Returns the failure of a download that is given up. If only its version is gone, another one may be worth a try.</summary>
    private Failure Explain(in Failure last) => last.Kind switch
    {
        FailureKind.None => new(FailureKind.Leaving, "nobody waits for the model any more"),
        FailureKind.NotReady => new(FailureKind.Broken, $"{worker.Describe(peer.Id)} no longer has the model that it was sending"),
        _ => last,
    };

    private MessageHeader Request(ulong sequence, Fragment fragment) => worker.Message(MessageType.Fetch, peer.Id) with
    {
        Sequence = sequence,
        WithOptimizerState = WithOptimizerState,
        Fragment = fragment,
    };

    /// <summary>Returns the next fragment: as much as crosses in half a timeout, or in some round trips.</summary>
    private ModelRange Next(int firstBlock, ModelRange all, long maxBytes)
    {
        double seconds = Math.Max(worker.Options.Timeout.TotalSeconds / 2, 4 * peer.Estimate.RoundTrip.TotalSeconds);
        double bytes = peer.Speed.IsKnown ? Math.Min(maxBytes, seconds * peer.Speed.RateOf(isQuantized: false)) : maxBytes;
        long blocks = worker.Policies!.Fragments.FixedBudget is { } fixedBytes
            ? fixedBytes / _layout.Grid.Size
            : (long)Math.Max(MinBytes, bytes) / _layout.Grid.Size;
        return _layout.Range(firstBlock, (int)Math.Min(all.EndBlock, firstBlock + Math.Max(1, blocks)));
    }

    private async ValueTask<Response> FetchAsync(MessageHeader request, ModelRange range, IncomingPayload? into)
    {
        TimeSpan asked = worker.Now;
        Response response = await worker.Client.AskAsync(peer, request, into).ConfigureAwait(false);
        if (!response.IsSuccess)
            return response;
        _progressedAt = worker.Now;
        lock (worker.Gate)
        {
            if (worker.Connections.Find(peer, isForExchange: false) is not { Memory: not null })
                peer.Speed = peer.Speed.After(range.Length, worker.Now - asked, peer.Estimate.RoundTrip, isQuantized: false);
        }

        return response;
    }

    /// <summary>Reports the progress, or pauses after a failure. Returns false if the download is given up.</summary>
    private async ValueTask<bool> MayGoOnAsync(Failure failure, ModelRange done, ModelRange all)
    {
        if (failure.Text is null)
        {
            Progressed?.Invoke();
            Report(done, all);
        }
        else
        {
            bool mayPass = failure is { IsAway: true, Kind: not FailureKind.Leaving } or { Kind: FailureKind.Busy or FailureKind.Checksum };
            bool isGone = worker.IsClosing || peer.Left || worker.Record(peer.Id) is null;
            if (!mayPass || isGone || worker.Now > _progressedAt + Patience(worker, peer) + 2 * worker.Options.Timeout)
                return false;
            await worker.PauseAsync(worker.Options.Timeout / 10).ConfigureAwait(false);
        }

        return !worker.IsClosing && IsWanted();
    }

    private void Report(ModelRange done, ModelRange all)
    {
        if (worker.Now < _reportedAt + _reportPause)
            return;
        (_reportedAt, _reportPause) = (worker.Now, _reportPause < MaxReportPause ? _reportPause + ReportAfter : _reportPause);
        double share = (double)done.Length / all.Length, left = (worker.Now - _began).TotalSeconds * (1 - share) / share;
        worker.Log.Visible.Downloading(worker.NameOf(peer.Id), purpose, Math.Floor(100 * share), all.Length / 1e6, Math.Ceiling(left));
    }
}
