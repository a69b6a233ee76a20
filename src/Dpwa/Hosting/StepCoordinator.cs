using Dpwa.FinalMerge;
using Dpwa.Join;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.StateTransfer;

namespace Dpwa.Hosting;

/// <summary>
/// Implements the calls of the training loop, for real and simulated workers. Methods that wait return null when their
/// <c>limit</c> expires, and the next call continues the wait.
/// </summary>
/// <remarks>
/// <see cref="Worker"/> calls this class from the training loop, one call at a time. A step is <see cref="UpdateSend"/>
/// followed by <see cref="UpdateWaitAsync"/>. Before the first, <see cref="JoinAsync"/> runs a <i>probe</i>, which asks
/// the peers whether a run is under way, and may then copy a model. Both run in the background, and their tasks are kept in
/// fields so that a repeated call finds them again.
/// </remarks>
/// <param name="worker">The worker, whose model is known.</param>
internal sealed class StepCoordinator(WorkerParts worker) : IDisposable
{
    private readonly MethodParts _parts = worker.Model!.Parts;
    private Task<ProbeResult>? _probe;
    private Task<ProbeResult>? _survey;
    private Task<BootstrapResult>? _join;
    private bool _isWaiting;

    /// <summary>The hash of the weights when the program last set them before the first step; 0 if it has not said so.</summary>
    private uint _hashAtCreation;

    private bool _hasBegun;

    public MergeCoordinator Merge { get; } = new(worker, worker.Model);

    /// <summary>Whether this worker has begun a step.</summary>
    public bool HasTrained { get; private set; }

    /// <summary>Whether <see cref="WeightsLoaded"/> reads the model.</summary>
    public bool WeightsLoadedReadsModel => !_hasBegun;

    private IMethod Method => worker.Model!.Method;

    /// <summary>Starts a step.</summary>
    public void UpdateSend(double loss)
    {
        RecordStart(hasStepped: false);
        Merge.ResetAfterMerge();
        worker.Watch.Begin();
        worker.Watch.Check();
        _parts.Live.Loss = loss;
        HasTrained = true;
        _parts.Server.Pinned.ReleaseExpired(worker.Heartbeats);
        _parts.LastSaver = null;
        Method.BeginStep(loss);
        if (worker.Loop.StepBeganAt is null)
            BeginTraining();
    }

    /// <inheritdoc cref="IMethod.EndStepAsync"/>
    public async ValueTask<UpdateResult?> UpdateWaitAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        RecordStart(hasStepped: true);
        if (!_isWaiting)
            worker.Loop.Trained(loss);
        _parts.Live.Loss = loss;
        _isWaiting = true;
        UpdateResult? result = await Method.EndStepAsync(loss, wait, limit).ConfigureAwait(false);
        _isWaiting = result is null;
        return result;
    }

    /// <summary>Returns true if a run is under way that would admit the model and the fingerprints as they are now.</summary>
    public async ValueTask<bool?> FindRunAsync(WaitUntil wait, TimeSpan limit)
    {
        _probe ??= StartProbe(worker.Endpoint.Options.Timeout);
        Task<ProbeResult> probe = _probe;
        if (!await wait(() => probe.IsCompleted, limit).ConfigureAwait(false))
            return null;
        _probe = null;
        if ((await probe.ConfigureAwait(false)).Found is not { } found)
            return false;
        ExperimentCheck experiment = worker.Entry.Experiment;
        return !experiment.ConflictsWithLivePeer(found) && experiment.RefusalBy(found) is null;
    }

    /// <summary>Copies the model of a peer that is already training; see <see cref="LateJoin.RunAsync"/>.</summary>
    public async ValueTask<BootstrapResult?> JoinAsync(TimeSpan longest, bool isOptional, WaitUntil wait, TimeSpan limit)
    {
        if (_survey is null)
        {
            RecordStart(hasStepped: false);
            Merge.ResetAfterMerge();

            // If the method is known, its streams connect meanwhile, so that they miss fewer messages.
            worker.Model!.Running?.BeginJoin();
            _survey = StartProbe(longest);
        }

        if (!await wait(() => _survey.IsCompleted, limit).ConfigureAwait(false))
            return null;
        if (_join is null)
        {
            ProbeResult probe = await _survey.ConfigureAwait(false);

            // A worker that has to give up must not download a model first, or take over any state of the run.
            if (worker.Rejections.Find() is not null)
            {
                _survey = null;
                return default(BootstrapResult);
            }

            LateJoin join = Method.BeginJoin();
            if (worker.Endpoint.Peers.Count > 0)
                _parts.Live.PrepareDownload();
            _join = worker.RunForTrainer(
                () => join.RunAsync(probe, longest, isOptional),
                fallback: new(null, 0, 0, 0, default, "an internal error ended the transfer"));
        }

        if (!await wait(() => _join.IsCompleted, limit).ConfigureAwait(false))
            return null;
        BootstrapResult result = await _join.ConfigureAwait(false);
        _survey = null;
        _join = null;
        _parts.LastSaver = null;
        if (result.HasModel)
            Method.TakeJoinedModel();
        return result;
    }

    /// <inheritdoc cref="MergeCoordinator.MergeAsync"/>
    public ValueTask<MergeResult?> MergeAsync(EndRequest request, WaitUntil wait, TimeSpan limit)
    {
        RecordStart(hasStepped: true);
        return Merge.MergeAsync(request, wait, limit);
    }

    /// <summary>Records that the program has set the weights; see <see cref="DpwaConnection.WeightsLoaded"/>.</summary>
    public void WeightsLoaded()
    {
        if (_hasBegun)
            Method.WeightsLoaded();
        else
            _hashAtCreation = PieceHashes.OfParameters(_parts.Replica.Layout, _parts.Live.Hashes());
    }

    /// <summary>Frees the snapshots.</summary>
    public void Dispose()
    {
        worker.Model!.Running?.Dispose();
        _parts.Server.Returned = null;
        _parts.Server.Pinned.Release(static _ => true);
        _parts.Replica.Dispose();
    }

    private Task<ProbeResult> StartProbe(TimeSpan timeout)
    {
        var probe = new PeerProbe(worker.Endpoint, transport: worker.Endpoint, worker.Heartbeats, worker.Addresses);
        return worker.RunForTrainer(() => probe.RunAsync(timeout, worker.Entry.NeedsDescription), fallback: new ProbeResult([]));
    }

    /// <summary>
    /// Declares the experiment and records the hash of the initial weights, once. If a step has already changed the weights,
    /// the hash from creation is used.
    /// </summary>
    private void RecordStart(bool hasStepped)
    {
        if (_hasBegun)
            return;
        _hasBegun = true;
        worker.Entry.Experiment.Declare();
        if (worker.History.Step > 0)
            return;
        ulong[] hashes = [];
        uint first = _hashAtCreation;
        if (!hasStepped)
        {
            hashes = _parts.Live.Hashes();
            first = PieceHashes.OfParameters(_parts.Replica.Layout, hashes);
        }

        uint created = _hashAtCreation == 0 ? first : _hashAtCreation;
        worker.History.Begin(new InitialWeights(created, first), isFirstWorker: worker.Start.Shard.Rank == 0);
        _parts.Hashes.Initial = hashes;
        _parts.LastSaver = worker.Start.LastSaver;
    }

    /// <summary>Logs the plan. Workers often share a terminal, but only <c>dpwa run</c> shows their equal lines once.</summary>
    private void BeginTraining()
    {
        worker.Loop.StepBeganAt = worker.Endpoint.Now;
        bool logsPlan = worker.Start.Launcher is not null || worker.Start.Shard.Rank == 0;
        if (!logsPlan || worker.Loop.Plan.Request is not { } request || worker.Loop.Scaling.WorldSize == 1)
            return;
        worker.Loop.Text.LogPlan(Method.Name);
        if (request.Data == DataKind.Own && Method.Name == GossipMethods.Sparse)
            worker.Endpoint.Log.Visible.SparseWithOwnData();
    }
}
