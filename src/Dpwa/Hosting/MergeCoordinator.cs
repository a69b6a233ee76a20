using Dpwa.Cluster.Membership;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Run.Ending;
using Dpwa.Run.Training;
using Dpwa.Transport.Rpc;

namespace Dpwa.Hosting;

/// <summary>The training thread's side of the end of a run: it publishes the last model, waits, takes the final one, and reports.</summary>
internal sealed class MergeCoordinator(WorkerParts worker, ModelParts model)
{
    /// <summary>The pause after which memory for another snapshot, or a file lock, may be free.</summary>
    private static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(10);

    private readonly RpcEndpoint _endpoint = worker.Endpoint;
    private readonly Heartbeats _heartbeats = worker.Heartbeats;
    private volatile bool _isActive;
    private bool _hasBegun;
    private double _beganAt;

    /// <summary>
    /// The final model that the background task obtained, and the one applied to the live model. They differ if a shutdown
    /// ends the wait.
    /// </summary>
    private SealedModel? _reached, _final;
    private Saving? _saving;

    /// <summary>Whether this worker waits for the final model.</summary>
    public bool IsActive => _isActive;

    /// <summary>
    /// Whether the run has ended for this worker, so that its next step starts a new run. It is false if the worker only
    /// left.
    /// </summary>
    public bool HasEndedRun { get; private set; }

    /// <summary>The peers because of which the last merge has given up; empty if it has not.</summary>
    public string[] CutOffFrom { get; private set; } = [];

    /// <summary>
    /// Replaces the model with the final one of the run. Returns null after <paramref name="limit"/>, and the next call continues. From
    /// then until its next step, this worker neither starts nor accepts exchanges.
    /// </summary>
    public async ValueTask<MergeResult?> MergeAsync(EndRequest request, WaitUntil wait, TimeSpan limit)
    {
        while (!_hasBegun)
        {
            Resume();
            if (model.Method.TryFinish() is not { } last)
            {
                await wait(static () => false, ShortPause).ConfigureAwait(false);
                if (limit != Timeout.InfiniteTimeSpan)
                    return null;
                continue;
            }

            (_endpoint.IsEnding, _reached, _final, _beganAt) = (true, null, null, worker.Clock.Version.Clock);

            // The caller is about to save the model, so log instead of throwing.
            if (last == LastModel.NotFinite)
                _endpoint.Log.Visible.KeepsOwnModel($"{model.Parts.Live.NotFiniteIn()} contains a NaN or an infinity");
            if (last == LastModel.NotFinite || worker.Watch.EndedBy is not null)
                return End(endsRun: true);
            Begin(request with { Relays = last == LastModel.Following });
        }

        if (!await wait(() => !_isActive || _endpoint.IsClosing, limit).ConfigureAwait(false))
            return null;
        (_hasBegun, _final) = (false, _isActive ? null : _reached);
        if (model.Parts.Replica.HasRemoteUpdates)
            model.Parts.Live.TakeMergedModel();
        CutOffFrom = model.End!.CutOffFrom;
        return End(endsRun: _final is not null || (!request.IsLeaving && CutOffFrom is []));
    }

    /// <summary>Starts a new run if the worker trains again after a final merge. Does nothing otherwise.</summary>
    public void Resume()
    {
        if (!_endpoint.IsEnding)
            return;
        _saving?.End();
        _heartbeats.AwaitSilent(false);
        if (HasEndedRun)
            _heartbeats.BeginNextRun();
        else
            _heartbeats.Publish(self => self with { Stage = RunStage.Training });
        worker.Watch.BeginNextRun();
        (_saving, model.End, HasEndedRun, _endpoint.IsEnding, CutOffFrom) = (null, null, false, false, []);
        model.Method.Accept(true);
    }

    /// <summary>Ends the saving of a worker that shuts down.</summary>
    public void Close() => _saving?.End();

    private void Begin(EndRequest request)
    {
        model.Parts.Replica.BeginMerge();

        RunEnd end = model.End = model.NewEnd(worker.Watch);
        _hasBegun = _isActive = true;
        _endpoint.RunInBackground(async () =>
        {
            try
            {
                _reached = await end.RunAsync(request).ConfigureAwait(false);
            }
            finally
            {
                _isActive = false;
                worker.Waiter.Changed();
            }
        });
    }

    private MergeResult End(bool endsRun)
    {
        // Discard the results of earlier exchanges, which the final model supersedes.
        model.Method.Accept(false);
        model.Parts.Results.Take(otherwise: default);
        HasEndedRun = endsRun;

        RecordView record = _heartbeats.ViewWithCounts();
        DataCheck.Compare(record, _endpoint.Log.Visible);
        worker.Loop.Refresh();
        string? endedBy = worker.Watch.EndedBy ?? (record.Self.Stage == RunStage.Returned && _final is null ? record.Saved?.Worker : null);
        if (_final is null)
            _heartbeats.Publish(self => self with { Stage = RunStage.Left });
        RunSummary summary = Summaries.Of(record, _endpoint.Peers.Names, worker.Clock.LiveLedger(new()), _final, endedBy) with
        {
            MergeTime = _endpoint.Now - model.End?.MergeBegan ?? TimeSpan.Zero,
        };
        string[] missing = [.. summary.Workers.Where(share => share.Contribution != Contribution.Merged).Select(share => share.Name)];
        if (_final is null)
            return Reported(new(0, [.. missing.Except([_endpoint.Name])]) { Summary = summary });

        string[] away = [.. _endpoint.Peers.Names.Union(record.All.Select(entry => entry.Name)).Except(Holders(record, _final))];
        _saving = NewSaving(record, mayHaveRival: away.Length > 0);
        if (summary.Outcome is not RunOutcome.Incomplete || summary.HasLostOwnData)
            worker.Start.EndedRuns?.Write(away, _heartbeats.Id.Value, _saving.Saver.Worker);
        WarnIfEndedApart();
        return Reported(new(_final.Contributors.Count(name => name != _endpoint.Name), missing) { Summary = summary, Saving = _saving });
    }

    /// <summary>
    /// Returns the workers that have the final model. Contributors that a large cluster's record omits are assumed to have
    /// it.
    /// </summary>
    private static IEnumerable<string> Holders(RecordView record, SealedModel final) => record.All
        .Where(entry => entry.Seal == final.Seal).Select(entry => entry.Name)
        .Concat(final.Contributors.Except(record.All.Select(entry => entry.Name)));

    private Saving NewSaving(RecordView record, bool mayHaveRival)
    {
        bool hasPeers = _endpoint.Peers.Count > 0 || worker.Start.Shard.WorldSize > 1;
        var file = new ResultFile(_endpoint.Name, _heartbeats.Id.Value, _final!.Seal, () => Block(static () => false, ShortPause))
        {
            MayHaveRival = mayHaveRival,
            HasMetNobody = hasPeers && !record.Live.Concat(record.Gone).Any(peer => peer.Heartbeat > 0),
        };
        return new(_endpoint, _heartbeats, file, Block);
    }

    private bool Block(Func<bool> holds, TimeSpan limit)
    {
        _heartbeats.Changed += worker.Waiter.Changed;
        try
        {
            return worker.Waiter.Block(holds, limit).AsTask().Result;
        }
        finally
        {
            _heartbeats.Changed -= worker.Waiter.Changed;
        }
    }

    /// <summary>Workers often share a terminal, so only the saver or the launcher prints all of the summary.</summary>
    private MergeResult Reported(MergeResult result)
    {
        RunSummary summary = result.Summary;
        int expected = _endpoint.Options.Discovery?.Workers ?? 0;
        if (summary.Workers.Count < expected && _final is not null)
            _endpoint.Log.Visible.MergeWithoutUnknown(summary.Workers.Count, expected, _endpoint.Options.Discovery!.ToString());

        // With a token, the world size is only an upper limit.
        string[] missed = [.. summary.Workers.Where(IsMissed).Select(share => share.Name)];
        bool isWhole = summary.Outcome is RunOutcome.Completed or RunOutcome.Finished && missed is [];
        uint run = _heartbeats.Id.Value;
        bool isPassedOn = worker.Start.Launcher?.TryWrite(run, _endpoint.Name, summary) is true;
        if (isPassedOn && result.Saving is { } saving)
            saving.Confirmed += () => worker.Start.Launcher!.TryWrite(run, _endpoint.Name, result.Summary);
        string text = (result.Saves && !isPassedOn) || _final is null ? summary.ToString() : Briefly(summary, missed);
        if (!isWhole)
            _endpoint.Log.Visible.RunEndedShort(text);
        else if (summary.Workers.Count > 1)
            _endpoint.Log.Visible.RunEnded(text);
        return result;

        bool IsMissed(WorkerShare share) =>
            share.Contribution != Contribution.Merged && (share.Contribution != Contribution.Absent || !_endpoint.Options.HasToken);
    }

    private static string Briefly(RunSummary summary, string[] missed) =>
        $"{summary.Headline} {summary.SavedBy} saves the final model"
        + (missed is [] ? "." : $", which does not include the last steps of {string.Join(", ", missed.Take(8))}.")
        + (summary.SilenceWarning is null ? "" : $" {summary.SilenceWarning}");

    private void WarnIfEndedApart()
    {
        const double minSteps = 50, minShare = 0.1;
        double clock = worker.Clock.Version.Clock;
        if (worker.Loop.Request is null && _beganAt >= minSteps && clock - _beganAt > Math.Max(minSteps, minShare * clock))
            _endpoint.Log.Visible.Once("ended apart")?.EndedApart(_beganAt, clock);
    }
}
