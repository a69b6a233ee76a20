using Dpwa.Algorithms;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Runtime;

/// <summary>
/// The calls of the training loop, on sockets and in the simulator. Those that wait return null after their <c>limit</c>, and the next call
/// continues.
/// </summary>
internal sealed class StepCoordinator(Worker worker, IParameterSet parameters) : IDisposable
{
    /// <summary>The number of steps after which the workers that contribute to the model are counted again.</summary>
    private const int CountEvery = 8;

    /// <summary>The pause after which memory for another snapshot may be free.</summary>
    private static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(10);

    private readonly LiveModel _model = new(worker, parameters);
    private readonly MixingFactor _factor = new(worker);
    private LateJoin? _join;
    private bool _isMerging;
    private double _mergeBeganAt;
    private int _ahead;
    private TimeSpan _aheadSince;
    private int _workers = 1;

    /// <summary>The hash of the weights when the program last set them before the first step; 0 if it has not said so.</summary>
    private uint _created;
    private bool _hasBegun;

    /// <summary>Whether the next <see cref="UpdateSend"/> reads the model.</summary>
    public bool SendReadsModel => !_hasBegun || (IsPull ? ExchangesNext : worker.Newest is null);

    /// <summary>Whether the next <see cref="UpdateWaitAsync"/> may read the model.</summary>
    public bool WaitReadsModel => IsPull || worker.Replica!.HasRemoteUpdates || ExchangesNext;

    /// <summary>Whether <see cref="WeightsLoaded"/> reads the model.</summary>
    public bool WeightsLoadedReadsModel => !_hasBegun;

    /// <summary>With a pull, peers get copies of the model. Other methods have a shared state, which exchanges change, too.</summary>
    private bool IsPull => worker.Method is Pull;

    /// <summary>true if the next step publishes and may exchange; false if it is local (<c>exchange_every</c>).</summary>
    private bool ExchangesNext => (worker.Round + 1) % worker.Options.ExchangeEvery == 0;

    /// <summary>Starts a step, and an exchange unless one is under way. A local step only increases the clock.</summary>
    public void UpdateSend(double loss)
    {
        Begin(hasStepped: false);
        _model.Loss = loss;
        if (!IsPull && worker.Newest is null)
            _model.Sync();

        bool isUsable = _factor.ProblemOf(loss) is null, publishes = IsPull && ExchangesNext;
        bool exchanges = ExchangesNext && isUsable && _ahead == 0 && !worker.IsClosing;
        _ahead = 0;
        lock (worker.Gate)
        {
            if (worker.Round % CountEvery == 0)
                _workers = 1 + worker.Peers.CountContributors();
            worker.Clock.Step(_workers);
            worker.Policies!.StepBegan(worker.Now);
            worker.Frozen.ReleaseExpired();
            if (worker.IsFinal)
                worker.End.Resume();
            (worker.IsFinal, worker.HasTrained) = (false, true);
            double probability = worker.Options.FetchProbability;
            exchanges = exchanges && (probability >= 1 || worker.Random.NextDouble() < probability);
        }

        // Without a valid loss, send the largest one, so that peers give these parameters almost no weight.
        if (publishes)
            _model.PublishCopy(isUsable ? loss : worker.Newest?.Loss ?? double.MaxValue);
        worker.Method!.StepBegan();
        if (exchanges)
            worker.Exchange.Begin();
    }

    /// <summary>
    /// Ends a step: takes over what peers have contributed to the shared state, or waits for a pull and averages with it. With non-IID
    /// data, it may also wait for the next exchange. <paramref name="hasModel"/> may be false unless <see cref="WaitReadsModel"/>.
    /// </summary>
    public async ValueTask<UpdateResult?> UpdateWaitAsync(double loss, WaitUntil wait, TimeSpan limit, bool hasModel = true)
    {
        Begin(hasStepped: true);
        if (worker.Policies!.Wait.AlwaysWaits && !await wait(static worker => !worker.Exchange.IsUnderWay, limit).ConfigureAwait(false))
            return null;
        _model.Loss = loss;
        UpdateResult result = TakeResult(loss, out IncomingPayload? pulled);
        if (!hasModel)
            return result;
        if (pulled is not null)
            _model.Mix(pulled, result.Factor);
        if (IsPull)
            return result;
        result = result with { ModelWasReplaced = ShareProgress() };
        while (TryExchangeAhead() is { } time)
        {
            await wait(static worker => !worker.Exchange.IsUnderWay, time).ConfigureAwait(false);
            ApplyRemoteUpdates();
        }

        worker.Decisions.Stepped();
        return result;
    }

    /// <summary>Copies the model of a peer that is already training; see <see cref="LateJoin.RunAsync"/>.</summary>
    public async ValueTask<BootstrapResult?> JoinAsync(TimeSpan longest, bool isOptional, WaitUntil wait, TimeSpan limit)
    {
        if (_join is null)
        {
            Begin(hasStepped: false);
            _join = new(worker);
            lock (worker.Dispatching)
                _ = _join.RunAsync(longest, isOptional);
        }

        if (!await wait(_ => _join.IsOver, limit).ConfigureAwait(false))
            return null;
        (Response response, _join) = (_join.Result, null);
        if (response.Body is not { } theirs)
            return new(null, 0, 0, 0, default, response.Failure.Text);
        long bytes = theirs.Range.Length;
        _model.Mix(theirs, factor: 1);
        MessageHeader source = response.Header;
        return new(worker.NameOf(source.Sender), source.Clock, (long)source.Round, bytes, default, null);
    }

    /// <summary>
    /// Replaces the model with the mean of all workers' models, unless it is not finite. Workers that are still training have
    /// <paramref name="longest"/> to finish. From then until its next step, this worker neither starts nor accepts exchanges.
    /// </summary>
    public async ValueTask<MergeResult?> MergeAsync(TimeSpan longest, WaitUntil wait, TimeSpan limit)
    {
        Begin(hasStepped: true);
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
                return EndMerge(hasMerged: false);
            }

            _isMerging = true;
        }

        if (!await wait(static worker => !worker.Merge!.IsActive, limit).ConfigureAwait(false))
            return null;
        _isMerging = false;
        if (worker.Replica!.HasRemoteUpdates)
            _model.Sync();
        MergeResult result = EndMerge(hasMerged: true);
        WarnIfPartial(result);
        WarnIfEndedApart();

        // Such workers usually share no folder, and their users would look for the model on the wrong machine.
        if (worker.Discovery is not null && result is { Claim: null, Merged: > 0 } && worker.Merge!.Root != worker.Name)
            worker.Log.Visible.OtherSaves(UntrustedText.Printable(worker.Merge.Root));
        return result;
    }

    /// <summary>Applies what peers have contributed to the shared state since the last step, if anything.</summary>
    public void ApplyRemoteUpdates()
    {
        if (worker.Replica is { HasRemoteUpdates: true })
            ShareProgress();
    }

    /// <summary>Notes that the program has set the weights; see <see cref="DpwaConnection.WeightsLoaded"/>.</summary>
    public void WeightsLoaded()
    {
        if (_hasBegun)
            worker.Replica!.WeightsLoaded();
        else
            _created = _model.Hash();
    }

    /// <summary>Returns the number of samples for the next batch, see <see cref="DpwaConnection.BatchSize"/>.</summary>
    public int BatchSize(int usual)
    {
        lock (worker.Gate)
            return worker.Policies?.Batches.Next(usual, worker.Policies.NonIid.PeerSeesBias ? worker.Peers.MedianStep() : null) ?? usual;
    }

    /// <summary>Frees the snapshots.</summary>
    public void Dispose()
    {
        _join?.Result.Body?.Dispose();
        lock (worker.Gate)
        {
            (worker.Method as Pull)?.Discard();
            worker.Frozen.ReleaseAll();
        }

        worker.Replica?.Dispose();
    }

    /// <summary>Notes the weights that the training starts from, once. After a step, only an earlier hash tells.</summary>
    private void Begin(bool hasStepped)
    {
        if (_hasBegun)
            return;
        _hasBegun = true;
        if (worker.Round > 0)
            return;
        uint first = hasStepped ? _created : _model.Hash();
        lock (worker.Gate)
            worker.Clock.Begin(new InitialWeights(_created == 0 ? first : _created, first), isFirstWorker: worker.Shard.Worker == 0);
    }

    /// <summary>Returns the result of the step, and the parameters that a pull has fetched. An invalid loss prevents averaging.</summary>
    private UpdateResult TakeResult(double loss, out IncomingPayload? pulled)
    {
        pulled = null;
        if (_factor.ProblemOf(loss) is { } problem)
            return StepResults.Nothing(UpdateOutcome.Skipped, problem);
        if (worker.Method is Pull { IsFree: false } pull)
            return pull.Take(loss, out pulled);
        lock (worker.Gate)
            return worker.Results.Take();
    }

    /// <summary>Shares the progress of a step. Returns whether the model was not finite and has been replaced.</summary>
    private bool ShareProgress()
    {
        // UpdateSend creates the shared state, because it may copy the model of a peer first.
        if (worker.Newest is null || !WaitReadsModel)
            return false;
        return !_model.Sync().IsFinite && worker.Options.Policies.NanRecovery;
    }

    /// <summary>
    /// Begins the exchange of the next step already now if <see cref="TrainerWaitPolicy"/> says so. Returns how long the trainer should
    /// wait for it; null if there is none.
    /// </summary>
    private TimeSpan? TryExchangeAhead()
    {
        if (_ahead == 0)
            _aheadSince = worker.Now;
        WorkerPolicies policies = worker.Policies!;
        TimeSpan? wait = policies.Wait.NextWait(policies.NonIid.IsNonIid, _ahead, worker.Now - _aheadSince);
        if (wait is null || worker.Exchange.IsUnderWay || !ExchangesNext || worker.IsClosing)
            return null;
        _ahead++;
        worker.Exchange.Begin();
        return wait;
    }

    private void BeginMerge(TimeSpan longest, bool hasModel)
    {
        // In a push-sum, a worker that only receives would collect the weight of all others.
        bool relays = worker.Options.Exchange == ExchangeKind.Swap && !_model.IsConstrained;
        var merge = new FinalMerge(worker, (worker.Merge?.Number ?? 0) + 1, longest, relays);
        lock (worker.Gate)
            (worker.Merge, worker.IsFinal, _mergeBeganAt) = (merge, true, worker.Clock.Version.Clock);
        lock (worker.Dispatching)
            merge.Begin(hasModel);
    }

    /// <summary>The merge has replaced what earlier exchanges have brought.</summary>
    private MergeResult EndMerge(bool hasMerged)
    {
        FinalMerge merge = worker.Merge!;
        lock (worker.Gate)
        {
            worker.Results.Forget();
            (worker.Method as Pull)?.Discard();
            worker.End.Complete(hasMerged);
            return new(merge.Merged, [.. merge.Missing]) { Claim = merge.IsFirst ? ClaimOf(merge) : null };
        }
    }

    private SaveClaim ClaimOf(FinalMerge merge)
    {
        int workers = Math.Max(worker.Peers.Count + 1, worker.Shard.Workers);
        int present = 1 + merge.Merged + merge.Outliers.Count(name => name != worker.Name);
        bool hasMet = present > 1 || !worker.Lineage.IsNew || worker.Peers.Statuses(worker.Now).Any(peer => peer.Exchanges > 0);
        DateTimeOffset started = worker.Options.TimeProvider.GetUtcNow() - worker.Now;
        bool isMajority = 2 * present > workers && !merge.HasComeLate, mayBeLate = !hasMet || worker.End.WasMissed || merge.HasComeLate;
        return new(worker.Name, isMajority, mayBeLate, started, worker.Log.Visible);
    }

    private void WarnIfEndedApart()
    {
        const double minSteps = 50, minShare = 0.1;
        double clock = worker.Version.Clock;
        if (_mergeBeganAt >= minSteps && clock - _mergeBeganAt > Math.Max(minSteps, minShare * clock))
            worker.Log.Visible.Once("ended apart")?.EndedApart(_mergeBeganAt, clock);
    }

    private void WarnIfPartial(MergeResult result)
    {
        int merged = result.Merged + (result.Missing.Contains(worker.Name) ? 0 : 1);
        string[] outliers = [.. worker.Merge!.Outliers], absent = [.. result.Missing.Except(outliers, StringComparer.Ordinal)];
        if (outliers.Length > 0)
            worker.Log.Visible.MergeWithoutOutliers(string.Join(", ", outliers.Distinct()));
        if (absent.Length > 0)
            worker.Log.Visible.MergeIsPartial(merged == 1 ? "1 worker" : $"{merged} workers", string.Join(", ", absent));
        else if (worker.Options.Members is { } members && members.Workers > merged + outliers.Length)
            worker.Log.Visible.MergeWithoutUnknown(merged, members.Workers, members.ToString());
        if (absent.Length > 0 && worker.Merge.WaitShortenedBy is { } peer)
            worker.Log.Visible.MergeWaitShortened(peer);
    }
}
