using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Methods;

/// <summary>
/// The model that the training thread updates. This class publishes it, applies the updates from peers, and warns about
/// non-finite or untrained parameters. Each method stages the parts that it needs.
/// </summary>
/// <param name="endpoint">The worker's endpoint.</param>
/// <param name="replica">Its shared state.</param>
/// <param name="model">The model.</param>
internal sealed class LiveModel(RpcEndpoint endpoint, Replica replica, IParameterSet model)
{
    /// <summary>The size of the parts in which a model is staged, where that spares a device's model a whole copy on the host.</summary>
    public const int MaxPartBytes = 32 << 20;

    /// <summary>The number of consecutive lost steps that triggers a warning.</summary>
    private const int ManyLostSteps = 20;

    private TrainingCheck? _trainingCheck;
    private ConstantInfinities? _infinities;
    private long _ticket;
    private int _lostSteps;

    /// <summary>The last finite loss, which is sent with the parameters.</summary>
    public double Loss { get; set => field = double.IsFinite(value) ? value : field; }

    public IParameterSet Parameters => model;

    /// <summary>The model's device if it may stage asynchronously; otherwise, null.</summary>
    public IDeviceQueue? Device => endpoint.Options.Policies.AsyncStaging ? model as IDeviceQueue : null;

    /// <summary>Whether the model needs the training thread for each copy, because only that can hide constant infinities.</summary>
    public bool HasInfinities => _infinities?.Tensor is not null;

    /// <summary>Whether the last step has produced a NaN or an infinity.</summary>
    public bool HasLostStep => _lostSteps > 0;

    /// <summary>Whether a model that is not finite is restored.</summary>
    public bool Recovers => endpoint.Options.Policies.NanRecovery;

    /// <summary>Completes the method's queued transfers, after the device has been synchronized.</summary>
    public Action? Synchronized { get; set; }

    /// <summary>The time that the last <see cref="Sync"/> has taken, without waiting for the device.</summary>
    public TimeSpan SyncTime { get; private set; }

    /// <summary>The blocks that <see cref="Open"/> stages.</summary>
    public CopyPlan Plan => field ??= replica.CreatePlan();

    private ParameterLayout Layout => replica.Layout;

    private WorkerLog Log => endpoint.Log.Visible;

    /// <summary>Returns the next ticket for the device. Tickets keep rising when the method changes.</summary>
    public long NextTicket() => ++_ticket;

    /// <summary>Waits until the device has finished the step and all queued transfers.</summary>
    public void AwaitDevice()
    {
        model.Synchronize();
        Synchronized?.Invoke();
    }

    /// <summary>Syncs the live model with the shared state, and restores it from that if it is not finite.</summary>
    public SyncResult Sync()
    {
        AwaitDevice();
        TimeSpan began = endpoint.Now;
        Open(Plan.Begin(Layout.Whole));
        SyncResult result = replica.Sync(model, Plan, Loss);
        bool isRestored = !result.IsFinite && Recovers && replica.Newest is not null;
        if (isRestored)
            replica.Recover(model, Plan);
        Close();
        SyncTime = endpoint.Now - began;
        if (result.IsFinite)
            Stepped();
        else
            LostStep(isRestored);
        return result;
    }

    /// <summary>Like <see cref="Sync"/> after a merge, but stages a part at a time, because the merge holds two copies already.</summary>
    public void TakeMergedModel()
    {
        AwaitDevice();
        using Snapshot? merged = replica.IsMerging ? replica.LeaseNewest() : null;
        for (int first = 0, blocks = MaxPartBytes / Layout.Grid.Size; merged is not null && first < Layout.Grid.Count; first += blocks)
        {
            ModelRange part = Layout.Range(first, Math.Min(first + blocks, Layout.Grid.Count));
            Open(Plan.Begin(part));
            ModelUpdate.Mix(model, part, merged, a: 1);
            Plan.MarkChanged(part);
            bool isComplete = part.EndBlock == Layout.Grid.Count && replica.TryEndMerge(model, merged);
            Close();
            if (isComplete)
            {
                Stepped();
                return;
            }
        }

        Sync();
    }

    /// <summary>Publishes the model as the anchor of a one-way method, and returns its lease; null if that is not possible now.</summary>
    public Snapshot? TryPublishAnchor(out bool isFinite)
    {
        AwaitDevice();
        Open(Plan.Begin(Layout.Whole));
        Snapshot? anchor = replica.TryPublishAnchor(model, Loss, out isFinite);
        Close();
        if (!isFinite)
            Log.Once("not finite")?.NotPublishedNotFinite();
        return anchor;
    }

    /// <inheritdoc cref="Replica.TryPublishConstrained"/>
    public bool TryPublishConstrained()
    {
        AwaitDevice();
        Open(Plan.Begin(Layout.Whole));
        bool isPublished = replica.TryPublishConstrained(model, Loss);
        Close();
        return isPublished;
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

    /// <summary>Returns the name of the first tensor with a value that is not finite.</summary>
    public string NotFiniteIn()
    {
        Plan.Begin(Layout.Whole).Load(model);
        int index = 0;
        while (index < Layout.Tensors.Length - 1 && FiniteCopy.IsFinite(model.Segment(index), Layout.Tensors[index].Type))
            index++;
        return NameOf(Layout.Tensors[index].Name);
    }

    /// <summary>Stages the planned blocks, and hides infinities that never change, such as those of a mask.</summary>
    public void Open(CopyPlan plan)
    {
        if (_infinities is null)
            plan.Add(Layout.Whole);
        plan.Load(model);
        if (_infinities is null)
        {
            _infinities = ConstantInfinities.Find(model, Layout);
            _infinities.AddTo(plan);
            if (_infinities.Tensor is not null)
                Log.HasInfinities(NameOf(_infinities.Tensor));
        }

        _infinities.Hide(model);
    }

    /// <summary>Restores the infinities, and copies the changed blocks back.</summary>
    public void Close()
    {
        _infinities!.Restore(model);
        Plan.Store(model);
    }

    /// <summary>Records a step after which the model is finite, as far as is known.</summary>
    public void Stepped()
    {
        _lostSteps = 0;
        WarnIfNotTrained();
    }

    /// <summary>Reports a step that has produced a NaN or an infinity, and repairs the optimizer if the model has been restored.</summary>
    public void LostStep(bool isRestored)
    {
        if (isRestored)
            model.RepairOptimizer();
        Log.Once("not finite")?.ModelNotFinite(
            !isRestored ? "They are not sent to peers until they are finite again"
            : "They were restored to their last finite values. Unless you have passed the optimizer to the adapter, reset it "
                + "whenever UpdateResult.ModelWasReplaced is true");
        if (++_lostSteps == ManyLostSteps && isRestored)
            Log.StepsAreLost(ManyLostSteps);
    }

    private static string NameOf(string tensor) => tensor.Length > 0 ? tensor : "the parameter vector";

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
