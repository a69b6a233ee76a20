using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Runtime;

/// <summary>
/// The model that the training thread updates. This class publishes it, applies the updates from peers, and warns about
/// non-finite or untrained parameters. Each method stages the parts that it needs.
/// </summary>
/// <param name="endpoint">The worker's endpoint.</param>
/// <param name="replica">Its shared state.</param>
/// <param name="clock">Its clock.</param>
/// <param name="policies">Its policies.</param>
/// <param name="model">The model.</param>
/// <param name="staging">The asynchronous path of the model; null if it has none.</param>
internal sealed class LiveModel(
    RpcEndpoint endpoint, Replica replica, ReplicaClock clock, WorkerPolicies policies, IParameterSet model, AsyncStaging? staging)
{
    /// <summary>The number of consecutive lost steps that triggers a warning.</summary>
    private const int ManyLostSteps = 20;

    private TrainingCheck? _trainingCheck;
    private ConstantInfinities? _infinities;
    private bool _warnedBatchNorm;
    private int _lostSteps;

    /// <summary>The last finite loss, which is sent with the parameters.</summary>
    public double Loss { get; set => field = double.IsFinite(value) ? value : field; }

    /// <summary>Whether the program has changed the model after its last step, as a constraint does. Averaging would undo that.</summary>
    public bool IsConstrained { get; private set; }

    private ParameterLayout Layout => replica.Layout;

    private WorkerLog Log => endpoint.Log.Visible;

    private bool IsPull => endpoint.Options.Exchange == ExchangeKind.Pull;

    private bool Recovers => endpoint.Options.Policies.NanRecovery;

    private CopyPlan Plan => field ??= replica.CreatePlan();

    private ushort Tick => (ushort)(clock.Version.Clock / endpoint.Options.ExchangeEvery % (ushort.MaxValue + 1));

    /// <summary>
    /// Syncs after a step, in the background if the device supports it. Returns false if the model is not finite. In the
    /// background, that is detected one or two steps late.
    /// </summary>
    public bool Share()
    {
        if (staging is null)
            return Sync().IsFinite;

        // Constant infinities can be hidden only on the synchronous path.
        ushort? level = policies.NextBackgroundLevel(_infinities!.Tensor is null ? staging.Capacity : 0);
        bool isSuspect = staging.HasFoundNotFinite || (_lostSteps > 0 && level is not null);
        if (level is null || isSuspect || replica.NeedsWholeModel || !staging.TryQueue(new(Tick, level.Value), Loss))
            return Sync(isWhole: isSuspect).IsFinite;
        WarnOfBatchNorm();
        WarnIfNotTrained();
        return true;
    }

    /// <summary>
    /// Syncs the live model with the shared state: all blocks, or only the current window and the blocks that exchanges
    /// have changed.
    /// </summary>
    public SyncResult Sync(bool isWhole = false)
    {
        AwaitDevice();
        SyncResult? synced = null;
        while (synced is null)
            synced = TrySync(isWhole);
        SyncResult result = synced.Value;
        if (!result.IsFinite && Recovers && replica.Newest is not null)
        {
            Open(Plan.Begin(Layout.Whole));
            replica.Recover(model, Plan);
            Close();
            model.RepairOptimizer();
        }

        if (!result.IsFinite)
        {
            WarnOfLostStep(isReplaced: Recovers && replica.Newest is not null);
            return result;
        }

        _lostSteps = 0;
        WarnOfBatchNorm();
        WarnIfNotTrained();
        return result;
    }

    /// <summary>Publishes a copy of the model, for the original's pull.</summary>
    public SyncResult PublishCopy(double loss)
    {
        Open(Plan.Begin(Layout.Whole));
        SyncResult result = replica.PublishCopy(model, loss);
        Close();
        if (result.IsPublished)
        {
            WarnIfNotTrained();
            return result;
        }

        DpwaMeter.PublishSkipped(endpoint.Name, result.IsFinite ? "readers" : "not_finite");
        if (!result.IsFinite)
            Log.Once("not finite")?.NotPublishedNotFinite();
        return result;
    }

    /// <summary>Averages the model with a peer's, and releases that. With the factor 1, the model is replaced.</summary>
    public void Mix(IncomingPayload theirs, double factor)
    {
        using (theirs)
        {
            Open(Plan.Begin(theirs.Range));
            ModelUpdate.Mix(model, theirs.Range, theirs, factor);
            Plan.MarkChanged(theirs.Range);
            Close();
        }
    }

    /// <summary>Returns a hash of the trained parameters, which is not 0.</summary>
    public uint Hash()
    {
        Plan.Begin(Layout.Whole).Load(model);
        return ModelUpdate.Hash(model);
    }

    /// <summary>
    /// Publishes the last model of a run. Returns false if it is not finite, and null if readers currently hold every
    /// snapshot.
    /// </summary>
    public bool? TryPublishLast()
    {
        // With local steps, a change since the last sync is ordinary training and cannot be identified as a constraint.
        IsConstrained = endpoint.Options is { Exchange: ExchangeKind.Swap, ExchangeEvery: 1 } && TryPublishConstrained();
        if (IsConstrained)
            return true;
        SyncResult result = IsPull ? PublishCopy(Loss) : Sync(isWhole: true);
        if (result.IsFinite)
            return result.IsPublished ? true : null;

        // The shared state has replaced the model, if there is one.
        return !IsPull && Recovers && replica.Newest is not null;
    }

    /// <summary>Returns the name of the first tensor with a value that is not finite.</summary>
    public string NotFiniteIn()
    {
        Plan.Begin(Layout.Whole).Load(model);
        int index = 0;
        while (index < Layout.Tensors.Length - 1 && FiniteCopy.IsFinite(model.Segment(index), Layout.Tensors[index].Type))
            index++;
        return NameOf(Layout.Tensors[index].Name);
    }

    private SyncResult? TrySync(bool isWhole)
    {
        replica.Plan(Plan, new(Tick, isWhole ? default : policies.CopyLevel));
        TimeSpan began = endpoint.Now;
        Open(Plan);
        SyncResult? result = replica.Sync(model, Plan, Loss);
        Close();
        policies.Copied(Plan.Bytes, endpoint.Now - began);
        return result;
    }

    private void AwaitDevice()
    {
        model.Synchronize();
        staging?.Stop();
    }

    private bool TryPublishConstrained()
    {
        // If the last step was not sampled, its update would be mistaken for a constraint.
        if (staging is { HasSkippedStep: true })
            return false;
        AwaitDevice();
        Open(Plan.Begin(Layout.Whole));
        bool isPublished = replica.TryPublishConstrained(model, Loss);
        Close();
        return isPublished;
    }

    private static string NameOf(string tensor) => tensor.Length > 0 ? tensor : "the parameter vector";

    /// <summary>Stages the planned blocks, and hides infinities that never change, such as those of a mask.</summary>
    private void Open(CopyPlan plan)
    {
        plan.Load(model);
        if (_infinities is null)
        {
            // The first plan is always whole.
            _infinities = ConstantInfinities.Find(model, Layout);
            _infinities.AddTo(plan);
            if (_infinities.Tensor is not null)
                Log.HasInfinities(NameOf(_infinities.Tensor));
        }

        _infinities.Hide(model);
    }

    /// <summary>Restores the infinities, and copies the changed blocks back.</summary>
    private void Close()
    {
        _infinities!.Restore(model);
        Plan.Store(model);
    }

    private void WarnOfLostStep(bool isReplaced)
    {
        Log.Once("not finite")?.ModelNotFinite(
            !isReplaced ? "They are not sent to peers until they are finite again"
            : "They were restored to their last finite values. Unless you have passed the optimizer to the adapter, reset it "
                + "whenever UpdateResult.ModelWasReplaced is true");
        if (++_lostSteps == ManyLostSteps && isReplaced)
            Log.StepsAreLost(ManyLostSteps);
    }

    private void WarnOfBatchNorm()
    {
        if (_warnedBatchNorm || !policies.IsNonIid)
            return;
        _warnedBatchNorm = true;
        if (Layout.Tensors.Any(static tensor => tensor is { Role: TensorRole.Statistic, IsNeverNegative: true }))
            Log.BatchNormWithOwnData();
    }

    private void WarnIfNotTrained()
    {
        _trainingCheck ??= new(Layout);
        if (!_trainingCheck.Step())
            return;
        Plan.Begin(Layout.Whole).Load(model);
        if (_trainingCheck.Look(model, out long unchanged) is { } tensor)
            Log.ParametersNeverChange(unchanged / 1e6, TrainingCheck.Looks, tensor);
    }
}
