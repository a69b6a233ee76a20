using Dpwa.Gossip;
using Dpwa.Model;
using Dpwa.Replicas;
using Dpwa.Reporting;
using Dpwa.Rpc;
using Dpwa.Run;
using Dpwa.StateTransfer;

namespace Dpwa.Runtime;

/// <summary>
/// Implements the calls of the training loop, for real and simulated workers. Methods that wait return null when their
/// <c>limit</c> expires, and the next call continues the wait.
/// </summary>
internal sealed class StepCoordinator : IDisposable
{
    private readonly WorkerParts _worker;
    private readonly ModelParts _parts;
    private readonly RpcEndpoint _endpoint;
    private readonly ReplicaClock _clock;
    private readonly LiveModel _model;
    private readonly MixingFactor _factor;
    private readonly Func<bool> _hasExchanged;

    /// <summary>The method if it is a pull, in which peers get copies of the model. The others have a shared state.</summary>
    private readonly Pull? _pull;
    private readonly AsyncStaging? _staging;
    private Task<BootstrapResult>? _join;
    private int _ahead;
    private TimeSpan _aheadSince;
    private bool _isWaiting;

    /// <summary>The hash of the weights when the program last set them before the first step; 0 if it has not said so.</summary>
    private uint _created;
    private bool _hasBegun;

    /// <param name="worker">The worker, whose layout is known.</param>
    /// <param name="parameters">The live model.</param>
    public StepCoordinator(WorkerParts worker, IParameterSet parameters)
    {
        (_worker, _parts, _endpoint, _clock) = (worker, worker.Model!, worker.Endpoint, worker.Clock);
        if (parameters is IDeviceQueue device && _parts.Method is AdPsgd method && _endpoint.Options.Policies.AsyncStaging)
        {
            _staging = new(device, _parts.Replica, _clock, _parts.Policies, () => _endpoint.Now, _parts.Exchange.Begin);
            method.Applied = _staging.PrepareCorrections;
        }

        (_model, _factor) = (new(_endpoint, _parts.Replica, _clock, _parts.Policies, parameters, _staging), new(_endpoint, _clock));
        (_pull, Merge) = (_parts.Method as Pull, new(worker, _parts, _model));
        _hasExchanged = () => !_parts.Exchange.IsUnderWay;
    }

    public MergeCoordinator Merge { get; }

    /// <summary>Whether this worker has begun a step.</summary>
    public bool HasTrained { get; private set; }

    /// <summary>Whether the next <see cref="UpdateSend"/> reads the model.</summary>
    public bool SendReadsModel => !_hasBegun || (IsPull ? ExchangesNext : _parts.Replica.Newest is null);

    /// <summary>Whether the next <see cref="UpdateWaitAsync"/> may read the model.</summary>
    public bool WaitReadsModel => IsPull || _parts.Replica.HasRemoteUpdates || ExchangesNext;

    /// <summary>Whether <see cref="WeightsLoaded"/> reads the model.</summary>
    public bool WeightsLoadedReadsModel => !_hasBegun;

    private bool IsPull => _pull is not null;

    /// <summary>true if the next step publishes and may exchange; false if it is local (<c>exchange_every</c>).</summary>
    private bool ExchangesNext => (_clock.Round + 1) % _endpoint.Options.ExchangeEvery == 0;

    /// <summary>Starts a step, and an exchange unless one is in progress. A local step only increases the clock.</summary>
    public void UpdateSend(double loss)
    {
        Begin(hasStepped: false);
        Merge.Resume();
        _worker.Watch.Begin();
        _worker.Watch.Check();
        _model.Loss = loss;
        if (!IsPull && _parts.Replica.Newest is null)
            _model.Sync();

        bool isUsable = _factor.ProblemOf(loss) is null, publishes = IsPull && ExchangesNext;
        bool exchanges = ExchangesNext && isUsable && _ahead == 0 && !_endpoint.IsClosing;
        _ahead = 0;
        HasTrained = true;
        _clock.Step();
        _parts.Policies.StepBegan(_endpoint.Now);
        _parts.Server.ReleaseExpired();
        double probability = _endpoint.Options.FetchProbability;
        exchanges = exchanges && (probability >= 1 || _endpoint.Peers.NextRandom() < probability);

        // Without a valid loss, send the largest one, so that peers give these parameters almost no weight.
        if (publishes)
            _model.PublishCopy(isUsable ? loss : _parts.Replica.Newest?.Loss ?? double.MaxValue);
        _parts.Takeover.BeginIfPlanned();
        if (exchanges && _staging?.TryDeferExchange() != true)
            _parts.Exchange.Begin();
    }

    /// <summary>
    /// Ends a step: applies the updates from peers, or waits for a pull and averages with it. With non-IID data, it may
    /// also wait for the next exchange. <paramref name="hasModel"/> may be false only if <see cref="WaitReadsModel"/> is
    /// false.
    /// </summary>
    public async ValueTask<UpdateResult?> UpdateWaitAsync(double loss, WaitUntil wait, TimeSpan limit, bool hasModel = true)
    {
        Begin(hasStepped: true);
        if (!_isWaiting)
            _worker.Loop.Trained();
        _isWaiting = true;
        if (_parts.Policies.AlwaysWaits && !await wait(_hasExchanged, limit).ConfigureAwait(false))
            return null;
        _isWaiting = false;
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
            await wait(_hasExchanged, time).ConfigureAwait(false);
            ApplyRemoteUpdates();
        }

        _parts.Decisions.Stepped();
        return result;
    }

    /// <summary>Copies the model of a peer that is already training; see <see cref="LateJoin.RunAsync"/>.</summary>
    public async ValueTask<BootstrapResult?> JoinAsync(TimeSpan longest, bool isOptional, WaitUntil wait, TimeSpan limit)
    {
        if (_join is null)
        {
            Begin(hasStepped: false);
            var joined = new TaskCompletionSource<BootstrapResult>();
            _join = joined.Task;
            _endpoint.Start(async () =>
            {
                try
                {
                    joined.SetResult(await _parts.NewLateJoin(_worker.Addresses).RunAsync(longest, isOptional).ConfigureAwait(false));
                }
                finally
                {
                    joined.TrySetResult(new(null, 0, 0, 0, default, "an internal error ended the transfer"));
                    _worker.Waiter.Changed();
                }
            });
        }

        if (!await wait(() => _join.IsCompleted, limit).ConfigureAwait(false))
            return null;
        (BootstrapResult result, _join) = (await _join.ConfigureAwait(false), null);
        if (result.HasModel && _parts.Replica.HasRemoteUpdates)
            _model.Sync();
        return result;
    }

    /// <inheritdoc cref="MergeCoordinator.MergeAsync"/>
    public ValueTask<MergeResult?> MergeAsync(EndRequest request, WaitUntil wait, TimeSpan limit)
    {
        Begin(hasStepped: true);
        return Merge.MergeAsync(request, wait, limit);
    }

    /// <summary>Applies what peers have contributed to the shared state since the last step, if anything.</summary>
    public void ApplyRemoteUpdates()
    {
        if (_parts.Replica.HasRemoteUpdates)
            ShareProgress();
    }

    /// <summary>Records that the program has set the weights; see <see cref="DpwaConnection.WeightsLoaded"/>.</summary>
    public void WeightsLoaded()
    {
        if (_hasBegun)
            _parts.Replica.WeightsLoaded();
        else
            _created = _model.Hash();
    }

    /// <summary>Frees the snapshots.</summary>
    public void Dispose()
    {
        _pull?.Discard();
        _parts.Server.ReleaseAll();
        _parts.Replica.Dispose();
    }

    /// <summary>
    /// Records the hash of the initial weights, once. If a step has already changed them, the hash from creation is used.
    /// </summary>
    private void Begin(bool hasStepped)
    {
        if (_hasBegun)
            return;
        _hasBegun = true;
        if (_clock.Round > 0)
            return;
        uint first = hasStepped ? _created : _model.Hash();
        _clock.Begin(new InitialWeights(_created == 0 ? first : _created, first), isFirstWorker: _worker.Start.Shard.Rank == 0);
    }

    /// <summary>Returns the result of the step, and the parameters that a pull has fetched. An invalid loss prevents averaging.</summary>
    private UpdateResult TakeResult(double loss, out IncomingPayload? pulled)
    {
        pulled = null;
        if (_factor.ProblemOf(loss) is { } problem)
            return StepResults.Nothing(UpdateOutcome.Skipped, problem);
        if (_pull is { IsFree: false })
            return _pull.Take(loss, out pulled);
        return _parts.Results.Take(_parts.Exchange.IsUnderWay);
    }

    /// <summary>Shares the progress of a step. Returns true if the model was not finite and has been replaced.</summary>
    private bool ShareProgress()
    {
        // UpdateSend creates the shared state, because it may copy the model of a peer first.
        if (_parts.Replica.Newest is null || !WaitReadsModel)
            return false;
        return !_model.Share() && _endpoint.Options.Policies.NanRecovery;
    }

    /// <summary>
    /// Starts the next step's exchange early if <see cref="Policies.TrainerWaitPolicy"/> says so. Returns how long to wait
    /// for it, or null if none was started.
    /// </summary>
    private TimeSpan? TryExchangeAhead()
    {
        if (_ahead == 0)
            _aheadSince = _endpoint.Now;
        TimeSpan? wait = _parts.Policies.NextWait(_ahead, _endpoint.Now - _aheadSince);
        if (wait is null || _parts.Exchange.IsUnderWay || !ExchangesNext || _endpoint.IsClosing)
            return null;
        _ahead++;
        _parts.Exchange.Begin();
        return wait;
    }
}
