using Dpwa.Averaging;
using Dpwa.Exchange;
using Dpwa.Model;
using Dpwa.Monitoring;

namespace Dpwa.Background;

/// <summary>
/// The training thread's half of an exchange: publishes the model for peers, and applies what they contribute. The live model is loaded
/// and stored here only where a step may not need it; <see cref="DpwaConnection"/> does it for the other calls.
/// </summary>
/// <param name="context">What the worker shares with its conversations.</param>
/// <param name="worker">The worker.</param>
/// <param name="model">The live model.</param>
internal sealed class ModelExchange(WorkerContext context, Worker worker, IParameterSet model) : IDisposable
{
    /// <summary>The number of consecutive lost steps that triggers a warning.</summary>
    private const int ManyLostSteps = 20;

    /// <summary>The pause after which memory for another snapshot may be free.</summary>
    private static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(10);

    // With a pull, the trainer publishes the model itself in UpdateSend. Other methods have a state that exchanges change, too.
    private readonly bool _isPull = context.Options.Exchange == ExchangeKind.Pull;
    private SharedState? _state;
    private TrainingCheck? _trainingCheck;
    private ConstantInfinities? _infinities;
    private bool _isJoining;
    private bool _isMerging;
    private bool _warnedBatchNorm;
    private int _lostSteps;

    /// <summary>The layout of the model; null until it is known.</summary>
    public ParameterLayout? Layout { get; private set; }

    /// <summary>Whether the next <see cref="Send"/> reads the model.</summary>
    public bool SendReadsModel => _isPull ? worker.ExchangesNext : _state!.Newest is null;

    /// <summary>Whether the next <see cref="WaitAsync"/> may read the model.</summary>
    public bool WaitReadsModel => _isPull || _state!.HasNews || worker.ExchangesNext;

    private WorkerLog Log => context.Log.Visible;

    /// <summary>Sets the layout of the model, once.</summary>
    /// <param name="layout">The layout.</param>
    /// <param name="memory">The memory for snapshots that other processes can read; null if none should.</param>
    public void Bind(ParameterLayout layout, ISnapshotMemory? memory = null)
    {
        (Layout, _trainingCheck) = (layout, new(layout));
        _state = new SharedState(new(layout, memory), new(meetsFreshWeights: context.Options.Bootstrap == BootstrapSource.None));
        worker.Bind(layout, _state);
    }

    /// <summary>Starts a step: publishes the model if this step needs it, and starts an exchange.</summary>
    public void Send(double loss)
    {
        worker.Loss = loss;
        Snapshot? snapshot = null;
        if (_isPull && worker.ExchangesNext)
            snapshot = Copy();
        else if (!_isPull && _state!.Newest is null)
            Share();
        worker.UpdateSend(loss, snapshot);
    }

    /// <summary>
    /// Ends a step: averages the parameters of a pull into the model, or takes over what peers have contributed to the shared state. If the
    /// workers' data differ, it also waits for the next exchange.
    /// </summary>
    /// <param name="loss">The current loss.</param>
    /// <param name="wait">Waits for the worker.</param>
    /// <param name="limit">The limit for the result of a pull. The next call continues to wait for it.</param>
    /// <param name="hasModel">false if the model cannot be read now; only if <see cref="WaitReadsModel"/> is false.</param>
    /// <returns>The result; null if it is not known within the limit.</returns>
    public async ValueTask<UpdateResult?> WaitAsync(double loss, WaitUntil wait, TimeSpan limit, bool hasModel = true)
    {
        if (!await wait(static worker => worker.HasResult, limit).ConfigureAwait(false))
            return null;
        UpdateResult result = worker.UpdateWait(loss, out IPayload? theirs);
        if (!hasModel)
            return result;
        if (_isPull)
        {
            Average(theirs, result.Factor);
            return result;
        }

        result = result with { ModelWasReplaced = ShareProgress() };
        while (worker.TryExchangeAhead() is { } time)
        {
            await wait(static worker => !worker.IsExchanging, time).ConfigureAwait(false);
            ApplyNews();
        }

        return result;
    }

    /// <summary>Copies the model of a peer that is already training.</summary>
    /// <param name="longest">How long to try.</param>
    /// <param name="isOptional">true to take only a model that has been trained much longer, and not to wait for one.</param>
    /// <param name="wait">Waits for the worker.</param>
    /// <param name="limit">The limit of this call. The next call then continues.</param>
    /// <returns>The result; null if it is not known within the limit.</returns>
    public async ValueTask<BootstrapResult?> JoinAsync(TimeSpan longest, bool isOptional, WaitUntil wait, TimeSpan limit)
    {
        if (!_isJoining)
            worker.BeginBootstrap(longest, isOptional);
        _isJoining = !await wait(static worker => worker.Join!.IsOver, limit).ConfigureAwait(false);
        if (_isJoining)
            return null;
        Reply reply = worker.Join!.Result;
        if (reply.Body is not { } theirs)
            return new(null, 0, 0, 0, default, reply.Failure.Text);
        Mix(theirs, factor: 1);
        return new(context.NameOf(reply.Header.Sender), reply.Header.Clock, (long)reply.Header.Round, theirs.Length, default, null);
    }

    /// <summary>
    /// Replaces the model with the mean of all workers' models. A worker whose model cannot be merged, because it is not finite, keeps it.
    /// </summary>
    /// <param name="longest">How long to wait for workers that are still training.</param>
    /// <param name="wait">Waits for the worker.</param>
    /// <param name="limit">The limit of this call. The next call then continues.</param>
    /// <returns>The result; null if the merge is not over within the limit.</returns>
    public async ValueTask<MergeResult?> MergeAsync(TimeSpan longest, WaitUntil wait, TimeSpan limit)
    {
        while (!_isMerging)
        {
            if (TryPublishLast() is not { } hasModel)
            {
                await wait(static _ => false, ShortPause).ConfigureAwait(false);
                if (limit != Timeout.InfiniteTimeSpan)
                    return null;
                continue;
            }

            worker.BeginMerge(longest, hasModel);
            if (!hasModel)
            {
                // The caller is about to save the model, so nothing that is wrong with it may throw here.
                Log.KeepsOwnModel($"{NotFiniteIn()} contains a NaN or an infinity");
                return worker.EndMerge();
            }

            _isMerging = true;
        }

        if (!await wait(static worker => !worker.Merge!.IsActive, limit).ConfigureAwait(false))
            return null;
        _isMerging = false;
        if (_state!.HasNews)
            Share();
        MergeResult result = worker.EndMerge();
        WarnIfPartial(result);
        return result;
    }

    /// <summary>Applies what peers have contributed to the shared state since the last step, if anything.</summary>
    public void ApplyNews()
    {
        if (_state is { HasNews: true })
            ShareProgress();
    }

    /// <summary>Frees the snapshots.</summary>
    public void Dispose()
    {
        lock (context.Writer)
            _state?.Dispose();
    }

    /// <summary>
    /// Publishes the last model of a training. Returns false if it is not finite, and null if readers hold every snapshot at the moment.
    /// </summary>
    private bool? TryPublishLast()
    {
        if (!_isPull)
        {
            // What is not finite has been replaced with the shared state, if there is one.
            bool isShared = Share();
            return isShared || !_state!.WasFinite ? _state!.Newest is not null : null;
        }

        if (Copy() is not { } copy)
            return _state!.WasFinite ? null : false;
        worker.Publish(copy);
        return true;
    }

    private void WarnIfPartial(MergeResult result)
    {
        int merged = result.Merged + (result.Missing.Contains(context.Name) ? 0 : 1);
        if (result.Missing.Count > 0)
            Log.MergeIsPartial(merged == 1 ? "1 worker" : $"{merged} workers", string.Join(", ", result.Missing));
        else if (context.Options.Members is { } members && members.Workers > merged)
            Log.MergeWithoutUnknown(merged, members.Workers, members.ToString());
    }

    /// <summary>Averages the model with a peer's, if there is one.</summary>
    private void Average(IPayload? theirs, double factor)
    {
        if (theirs is null)
            return;
        model.Load();
        Mix(theirs, factor);
        model.Store();
    }

    /// <summary>Averages the model with a peer's, and releases that. With the factor 1, the model is replaced.</summary>
    private void Mix(IPayload theirs, double factor)
    {
        Hide();
        ModelUpdate.Mix(model, Layout!, theirs, factor);
        _infinities!.Restore(model);
        theirs.Dispose();
    }

    /// <summary>Replaces infinities that never change, such as those of a mask, until they are restored.</summary>
    private void Hide()
    {
        if (_infinities is null)
        {
            _infinities = ConstantInfinities.Find(model, Layout!);
            if (_infinities.Tensor is not null)
                Log.HasInfinities(NameOf(_infinities.Tensor));
        }

        _infinities.Hide(model);
    }

    /// <summary>Returns the name of the first tensor with a value that is not finite.</summary>
    private string NotFiniteIn()
    {
        int index = 0;
        while (index < Layout!.Tensors.Length - 1 && FiniteCopy.IsFinite(model.Segment(index), Layout.Tensors[index].Type))
            index++;
        return NameOf(Layout.Tensors[index].Name);
    }

    private static string NameOf(string tensor) => tensor.Length > 0 ? tensor : "the vector of parameters";

    /// <summary>Copies the model into a snapshot for peers. Returns null if readers hold every one, or a value is not finite.</summary>
    private Snapshot? Copy()
    {
        Hide();
        Snapshot? copy;
        lock (context.Writer)
            copy = _state!.Copy(model);
        _infinities!.Restore(model);
        if (copy is not null)
        {
            WarnIfNotTrained();
            return copy;
        }

        DpwaMeter.PublishSkipped(context.Name, _state.WasFinite ? "readers" : "not_finite");
        if (!_state.WasFinite)
            Log.Once("not finite")?.NotPublishedNotFinite();
        return null;
    }

    /// <summary>
    /// Adds the training progress to the shared state, and what peers have contributed to the model. Returns whether the
    /// model was not finite and has been replaced.
    /// </summary>
    private bool ShareProgress()
    {
        // UpdateSend creates the shared state, because it may copy the model of a peer first. In a local step there is
        // nothing to do unless a peer has changed the state.
        if (_state!.Newest is null || (!_state.HasNews && !worker.ExchangesNext))
            return false;
        model.Load();
        Share();
        if (_state.HasChangedModel)
            model.Store();
        return !_state.WasFinite;
    }

    /// <summary>Exchanges progress between the model and the shared state. Returns whether that has published the model.</summary>
    private bool Share()
    {
        Hide();
        Snapshot? next;
        lock (context.Writer)
        {
            next = _state!.Take(model);
            if (next is not null)
                worker.Publish(next);
        }

        _infinities!.Restore(model);
        context.HasDrift = _state.HasDrift;
        WarnOfBatchNorm();
        if (!_state.WasFinite)
        {
            WarnOfLostStep(hasState: _state.Newest is not null);
            return false;
        }

        _lostSteps = 0;
        WarnIfNotTrained();
        return next is not null;
    }

    private void WarnOfLostStep(bool hasState)
    {
        Log.Once("not finite")?.ModelNotFinite(hasState
            ? "the shared state of the workers has replaced them; reset the optimizer's momentum, which may not be finite either "
                + "(UpdateResult.ModelWasReplaced tells when)"
            : "nothing is shared until they are finite");
        if (hasState && ++_lostSteps == ManyLostSteps)
            Log.StepsAreLost(ManyLostSteps);
    }

    private void WarnOfBatchNorm()
    {
        if (_warnedBatchNorm || worker.Method is not GossipAveraging { DataDiffer: true })
            return;
        _warnedBatchNorm = true;
        if (Layout!.Pieces.Any(static piece => piece is { IsMoment: false, Tensor.Kind: TensorKind.Statistic }))
            Log.BatchNormWithOwnData();
    }

    private void WarnIfNotTrained()
    {
        if (_trainingCheck!.Look(model, out long unchanged) is { } tensor)
            Log.ParametersNeverChange(unchanged / 1e6, TrainingCheck.Looks, tensor);
    }
}
