using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Copies the model of a random peer to a worker that joins late. It ends when the model has arrived, when no peer has one that has
/// been trained longer, or after a timeout without progress.
/// </summary>
internal sealed class LateJoin(Worker worker)
{
    private const int MaxFailures = 3;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    private volatile bool _isOver;
    private TimeSpan _progressedAt;

    public bool IsOver => _isOver;

    /// <summary>The model of the peer, which the trainer copies and disposes, or the failure.</summary>
    public Response Result { get; private set; }

    /// <summary>Fetches a model, and takes over its clock and round.</summary>
    /// <param name="timeout">The timeout.</param>
    /// <param name="isOptional">true to ask each peer only once, and to copy only a model that has been trained much longer: when
    /// all workers start together, none of them waits.</param>
    public async Task RunAsync(TimeSpan timeout, bool isOptional)
    {
        try
        {
            Result = await FindModelAsync(timeout, isOptional).ConfigureAwait(false);
        }
        catch (Exception e)
        {
            // The trainer waits for the end.
            Result = new(worker.Unexpected(e));
        }

        if (Result is { IsSuccess: true, Header: var header })
        {
            ModelVersion own = worker.Version;
            lock (worker.Gate)
                worker.Clock.JoinLate(header);
            worker.Decisions.Met(ExchangeAction.Adopt, own, header);
        }

        _isOver = true;
        worker.Changed?.Invoke();
    }

    private async ValueTask<Response> FindModelAsync(TimeSpan timeout, bool isOptional)
    {
        TimeSpan began = worker.Now;
        while (worker.Discovery is { IsStarting: true } && worker.Now < began + timeout)
            await worker.PauseAsync(RetryDelay).ConfigureAwait(false);
        _progressedAt = worker.Now;
        string why = "there is no peer";
        Dictionary<ulong, int> failures = worker.PeerIds().ToDictionary(peer => peer, _ => 0);
        while (worker.Now < _progressedAt + timeout && failures.Count > 0 && !worker.IsClosing)
        {
            // An address may be silent for a whole timeout.
            ulong[] connected = [.. failures.Keys.Where(worker.Connections.IsConnected)];
            ulong[] candidates = connected.Length > 0 && worker.ConnectsAhead ? connected : [.. failures.Keys];
            ulong id;
            lock (worker.Gate)
                id = candidates[worker.Random.Next(candidates.Length)];
            if (worker.Record(id) is { } peer)
            {
                Response response = await CopyAsync(peer, isOnlyIfNewer: isOptional || worker.Round > 0).ConfigureAwait(false);
                if (response.IsSuccess)
                    return response;
                why = response.Failure.Text;

                // One peer that is not ahead is enough to know that this worker is as far as the others.
                if (response.Failure.Kind == FailureKind.NothingNewer)
                    break;
                // A peer that is busy has a model, and will have time for this worker.
                bool isBusy = response.Failure.Kind == FailureKind.Busy;
                bool mayRetry =
                    response.Failure.Kind is FailureKind.Closed or FailureKind.Broken or FailureKind.TimedOut or FailureKind.Checksum;
                if (!isOptional && (isBusy || (mayRetry && ++failures[id] < MaxFailures)))
                {
                    await worker.PauseAsync(RetryDelay).ConfigureAwait(false);
                    continue;
                }
            }

            failures.Remove(id);
        }

        return new(new(FailureKind.None, worker.IsClosing ? "this worker is shutting down" : why));
    }

    private async ValueTask<Response> CopyAsync(PeerRecord peer, bool isOnlyIfNewer)
    {
        if (isOnlyIfNewer)
        {
            Response pong = await worker.Client.AskAsync(peer, worker.Message(MessageType.Ping, peer.Id)).ConfigureAwait(false);
            pong.Body?.Dispose();
            if (!pong.IsSuccess)
                return pong;
            if (!Takeover.IsWorthCopy(worker.Version, pong.Header.Version))
                return new(new(FailureKind.NothingNewer, $"the model of {worker.Describe(peer.Id)} is not newer"));
        }

        var download = new Download(worker, peer, "to join the training")
        {
            WithOptimizerState = worker.Options.Policies.AverageOptimizerState,
            Progressed = () => _progressedAt = worker.Now,
        };
        Response model = await download.RunAsync().ConfigureAwait(false);
        if (!model.IsSuccess || model.Header.Round <= WorkerState.MaxRounds)
            return model;
        model.Body!.Dispose();
        return new(new(FailureKind.BadState, $"{worker.Describe(peer.Id)} has the round {model.Header.Round:N0}"));
    }
}
