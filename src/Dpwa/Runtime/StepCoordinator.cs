using Dpwa.Algorithms;
using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Rpc;

namespace Dpwa.Runtime;

/// <summary>
/// The calls of the training loop, on sockets and in the simulator. Those that wait return null after their <c>limit</c>, and the next call
/// continues. The live model is loaded and stored here only where a step may not need it; the caller does it for the other calls.
/// </summary>
internal sealed class StepCoordinator(Worker worker, IParameterSet parameters) : IDisposable
{
    /// <summary>The most exchanges for which a trainer waits in a step.</summary>
    private const int MaxAhead = 2;

    private static readonly TimeSpan MinWait = TimeSpan.FromMilliseconds(1);

    /// <summary>The pause after which memory for another snapshot may be free.</summary>
    private static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(10);

    private readonly LiveModel _model = new(worker, parameters);
    private readonly MixingFactor _factor = new(worker);
    private LateJoin? _join;
    private bool _isMerging;
    private int _ahead;
    private TimeSpan _aheadSince;

    /// <summary>Whether the next <see cref="UpdateSend"/> reads the model.</summary>
    public bool SendReadsModel => IsPull ? ExchangesNext : worker.Newest is null;

    /// <summary>Whether the next <see cref="UpdateWaitAsync"/> may read the model.</summary>
    public bool WaitReadsModel => IsPull || worker.State!.HasRemoteUpdates || ExchangesNext;

    /// <summary>With a pull, peers get copies of the model. Other methods have a shared state, which exchanges change, too.</summary>
    private bool IsPull => worker.Method is Pull;

    /// <summary>true if the next step publishes and may exchange; false if it is local (<c>exchange_every</c>).</summary>
    private bool ExchangesNext => (worker.Round + 1) % worker.Options.ExchangeEvery == 0;

    /// <summary>Sets the layout of the model, once, and the memory for its snapshots if other processes should read them.</summary>
    public void Bind(ParameterLayout layout, ISnapshotMemory? memory = null)
    {
        var guard = new OutlierFilter(meetsFreshWeights: worker.Options.Bootstrap == BootstrapSource.None);
        worker.Bind(layout, new Replica(new SnapshotStore(layout, memory), guard));
    }

    /// <summary>Starts a step, and an exchange unless one is under way. A local step only increases the clock.</summary>
    public void UpdateSend(double loss)
    {
        _model.Loss = loss;
        Snapshot? copy = IsPull && ExchangesNext ? _model.Copy() : null;
        if (!IsPull && worker.Newest is null)
            _model.Share();
        worker.Pace.Stepped(worker.Now);

        bool isUsable = _factor.ProblemOf(loss) is null;
        bool exchanges = ExchangesNext && isUsable && _ahead == 0 && !worker.Exchange.IsUnderWay && !worker.IsClosing;
        _ahead = 0;
        lock (worker.Gate)
        {
            (worker.Clock, worker.Round) = (worker.Clock + 1, worker.Round + 1);
            (worker.IsFinal, worker.HasTrained) = (false, true);

            // Without a valid loss, send the largest one, so that peers give these parameters almost no weight.
            if (copy is not null)
                worker.Publish(copy, isUsable ? loss : worker.Newest?.Loss ?? double.MaxValue);
            double probability = worker.Options.FetchProbability;
            exchanges = exchanges && (probability >= 1 || worker.Random.NextDouble() < probability);
        }

        if (exchanges)
            worker.Exchange.Begin();
    }

    /// <summary>
    /// Ends a step: takes over what peers have contributed to the shared state, or waits for a pull and averages with it. If the workers'
    /// data differ, it also waits for the next exchange. <paramref name="hasModel"/> may be false unless <see cref="WaitReadsModel"/>.
    /// </summary>
    public async ValueTask<UpdateResult?> UpdateWaitAsync(double loss, WaitUntil wait, TimeSpan limit, bool hasModel = true)
    {
        if (IsPull && !await wait(static worker => !worker.Exchange.IsUnderWay, limit).ConfigureAwait(false))
            return null;
        _model.Loss = loss;
        UpdateResult result = TakeResult(loss, out IPayload? pulled);
        if (!hasModel)
            return result;
        if (pulled is not null)
        {
            parameters.Load();
            _model.Mix(pulled, result.Factor);
            parameters.Store();
        }

        if (IsPull)
            return result;
        result = result with { ModelWasReplaced = ShareProgress() };
        while (TryExchangeAhead() is { } time)
        {
            await wait(static worker => !worker.Exchange.IsUnderWay, time).ConfigureAwait(false);
            ApplyRemoteUpdates();
        }

        return result;
    }

    /// <summary>Copies the model of a peer that is already training; see <see cref="LateJoin.RunAsync"/>.</summary>
    public async ValueTask<BootstrapResult?> JoinAsync(TimeSpan longest, bool isOptional, WaitUntil wait, TimeSpan limit)
    {
        if (_join is null)
        {
            _join = new(worker);
            lock (worker.Dispatching)
                _ = _join.RunAsync(longest, isOptional);
        }

        if (!await wait(_ => _join.IsOver, limit).ConfigureAwait(false))
            return null;
        (Response response, _join) = (_join.Result, null);
        if (response.Body is not { } theirs)
            return new(null, 0, 0, 0, default, response.Failure.Text);
        _model.Mix(theirs, factor: 1);
        return new(worker.NameOf(response.Header.Sender), response.Header.Clock, (long)response.Header.Round, theirs.Length, default, null);
    }

    /// <summary>
    /// Replaces the model with the mean of all workers' models, unless it is not finite. Workers that are still training have
    /// <paramref name="longest"/> to finish. Until the next step, this worker neither starts nor accepts exchanges.
    /// </summary>
    public async ValueTask<MergeResult?> MergeAsync(TimeSpan longest, WaitUntil wait, TimeSpan limit)
    {
        while (!_isMerging)
        {
            if (_model.TryPublishLast() is not { } hasModel)
            {
                await wait(static _ => false, ShortPause).ConfigureAwait(false);
                if (limit != Timeout.InfiniteTimeSpan)
                    return null;
                continue;
            }

            BeginMerge(longest, hasModel);
            if (!hasModel)
            {
                // The caller is about to save the model, so nothing that is wrong with it may throw here.
                worker.Log.Visible.KeepsOwnModel($"{_model.NotFiniteIn()} contains a NaN or an infinity");
                return EndMerge();
            }

            _isMerging = true;
        }

        if (!await wait(static worker => !worker.Merge!.IsActive, limit).ConfigureAwait(false))
            return null;
        _isMerging = false;
        if (worker.State!.HasRemoteUpdates)
            _model.Share();
        MergeResult result = EndMerge();
        WarnIfPartial(result);
        return result;
    }

    /// <summary>Applies what peers have contributed to the shared state since the last step, if anything.</summary>
    public void ApplyRemoteUpdates()
    {
        if (worker.State is { HasRemoteUpdates: true })
            ShareProgress();
    }

    /// <summary>Returns the number of samples for the next batch, see <see cref="DpwaConnection.BatchSize"/>.</summary>
    public int BatchSize(int usual)
    {
        // Where all data are alike, a few samples would count as much as a whole batch, and only add noise.
        TimeSpan[] steps = [];
        lock (worker.Gate)
        {
            if (worker.Method is AdPsgd { HasPeerDrift: true })
                steps = [.. worker.Peers.Steps];
        }

        return worker.Pace.BatchSize(usual, steps);
    }

    /// <summary>Frees the snapshots.</summary>
    public void Dispose()
    {
        lock (worker.Writer)
            worker.State?.Dispose();
    }

    /// <summary>Returns the result of the step, and the parameters that a pull has fetched. An invalid loss prevents averaging.</summary>
    private UpdateResult TakeResult(double loss, out IPayload? pulled)
    {
        pulled = null;
        if (_factor.ProblemOf(loss) is { } problem)
            return StepResults.Nothing(UpdateOutcome.Skipped, problem);
        lock (worker.Gate)
            return worker.Method is Pull { IsFree: false } pull ? pull.Take(loss, out pulled) : worker.Results.Take();
    }

    /// <summary>Shares the progress of a step. Returns whether the model was not finite and has been replaced.</summary>
    private bool ShareProgress()
    {
        // UpdateSend creates the shared state, because it may copy the model of a peer first.
        if (worker.Newest is null || !WaitReadsModel)
            return false;
        parameters.Load();
        _model.Share();
        if (worker.State!.HasChangedModel)
            parameters.Store();
        return !worker.State.WasFinite;
    }

    /// <summary>
    /// Begins the exchange of the next step already now, so that its gradient sees the result. That pays if the workers train on different
    /// data, and if it usually takes at most 5 % of a step. If two fit, the second one brings the workers still closer together. Returns
    /// how long the trainer should wait for it; null if there is none.
    /// </summary>
    private TimeSpan? TryExchangeAhead()
    {
        if (_ahead == 0)
            _aheadSince = worker.Now;
        TimeSpan left = worker.Pace.Short - (worker.Now - _aheadSince);
        bool pays = worker.Method is AdPsgd { DataDiffer: true } && _ahead < MaxAhead && worker.Pace.IsExchangeWithin(left);
        if (!pays || worker.Exchange.IsUnderWay || !ExchangesNext || worker.Options.FetchProbability < 1 || worker.IsClosing)
            return null;
        _ahead++;
        worker.Exchange.Begin();
        return left > MinWait ? left : MinWait;
    }

    private void BeginMerge(TimeSpan longest, bool hasModel)
    {
        ulong number = (worker.Merge?.Number ?? 0) + 1;
        lock (worker.Gate)
            (worker.Merge, worker.IsFinal) = (new(worker), true);
        lock (worker.Dispatching)
            worker.Merge.Begin(number, longest, hasModel);
    }

    /// <summary>The merge has replaced what earlier exchanges have brought.</summary>
    private MergeResult EndMerge()
    {
        lock (worker.Gate)
        {
            worker.Results.Forget();
            (worker.Method as Pull)?.Discard();
        }

        return worker.Merge!.Result;
    }

    private void WarnIfPartial(MergeResult result)
    {
        int merged = result.Merged + (result.Missing.Contains(worker.Name) ? 0 : 1);
        if (result.Missing.Count > 0)
            worker.Log.Visible.MergeIsPartial(merged == 1 ? "1 worker" : $"{merged} workers", string.Join(", ", result.Missing));
        else if (worker.Options.Members is { } members && members.Workers > merged)
            worker.Log.Visible.MergeWithoutUnknown(merged, members.Workers, members.ToString());
    }
}
