using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Tensors;
using Dpwa.Tensors.Averaging;
using Dpwa.Tensors.Staging;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods;

/// <summary>
/// The model that the training thread updates. This class publishes it, applies the updates from peers, and warns about
/// non-finite parameters. Each method stages the parts that it needs.
/// </summary>
/// <remarks>
/// The tensors may be on a device, so they are <i>staged</i>: <see cref="Open"/> brings the pieces of a copy plan into host
/// memory, and <see cref="Close"/> writes back those that were marked as changed. In between, constant infinities are
/// hidden, so that a mask does not look like divergence. This happens on the training thread. A <i>lost step</i> is one
/// that has left a NaN or an infinity in the model.
/// </remarks>
internal sealed class LiveModel(WorkerContext context, Replica replica, WorkerPolicies policies, IParameterSet model)
{
    /// <summary>The size of the parts in which a model is staged, where that spares a device's model a whole copy on the host.</summary>
    public const int MaxPartBytes = 32 << 20;

    /// <summary>The number of consecutive lost steps that triggers a warning.</summary>
    private const int ManyLostSteps = 20;

    private ConstantInfinities? _infinities;
    private int _lostSteps;

    /// <summary>The last finite loss, which is sent with the parameters.</summary>
    public double Loss { get; set => field = double.IsFinite(value) ? value : field; }

    public IParameterSet Parameters => model;

    /// <summary>Whether the model needs the training thread for each copy, because only that can hide constant infinities.</summary>
    public bool HasInfinities => InfiniteTensor is not null;

    /// <inheritdoc cref="ConstantInfinities.Tensor"/>
    public string? InfiniteTensor => _infinities?.Tensor;

    /// <summary>Whether a model that is not finite is restored.</summary>
    public bool Recovers => context.Options.Policies.NanRecovery;

    /// <summary>Whether the last step has produced a NaN or an infinity.</summary>
    public bool HasLostStep => _lostSteps > 0;

    /// <summary>Stages the model in the background; null unless it is on a device that may do so.</summary>
    public StagingQueue? Queue { get; } =
        context.Options.Policies.AsyncStaging && model is IDeviceQueue device ? new(device, model.Synchronize) : null;

    /// <summary>The pieces that <see cref="Open"/> stages.</summary>
    public CopyPlan Plan => field ??= Samples.CreatePlan();

    /// <summary>Watches a sample of the weights in every step, for the policies.</summary>
    public WeightSampler Samples { get; } = new(model.Layout, policies.Learned);

    private ParameterLayout Layout => replica.Layout;

    private IEnumerable<ByteRange> Parts => Enumerable
        .Sequence(0, Layout.PayloadLength - 1, (long)MaxPartBytes)
        .Select(start => new ByteRange(start, Math.Min(start + MaxPartBytes, Layout.PayloadLength)));

    private WorkerLog Log => context.Log;

    /// <summary>Waits until the device has finished the step and all queued transfers.</summary>
    public void AwaitDevice()
    {
        if (Queue is null)
            model.Synchronize();
        else
            Queue.Pause();
    }

    /// <summary>Like <see cref="AwaitDevice"/>, and drops the jobs that are ready, because the caller supersedes them.</summary>
    public void StopDevice()
    {
        AwaitDevice();
        Queue?.Discard();
    }

    /// <summary>Syncs the live model with the shared state, and restores it from that if it is not finite.</summary>
    public SyncResult Sync()
    {
        StopDevice();
        Open(Plan.Begin(Layout.Whole));
        ReadOnlySpan<byte> trained = Samples.ReadSamples(model);
        SyncResult result = replica.Sync(model, Loss);
        if (result.IsStep)
        {
            Samples.RecordStep(trained);
            Samples.RecordCorrection(Samples.ReadSamples(model));
        }
        else
        {
            Samples.Restart(model);
        }

        if (result.HasChanged)
            Plan.MarkAllChanged();
        Close();
        if (result.IsFinite)
            Stepped();
        else
            LostStep(isRestored: Recovers && replica.Newest is not null);
        return result;
    }

    /// <summary>Like <see cref="Sync"/> after a merge, but stages a part at a time, because the merge holds two copies already.</summary>
    public void TakeMergedModel()
    {
        StopDevice();
        using Snapshot? merged = replica.State == ReplicaState.Tracking ? null : replica.LeaseNewest();
        if (merged is not null)
        {
            foreach (ByteRange part in Parts)
                Mix(merged, part, factor: 1);
            if (replica.TryEndMerge(merged))
                return;
        }

        Sync();
    }

    /// <summary>Publishes the model as the anchor of a one-way method, and returns its lease; null if that is not possible now.</summary>
    public Snapshot? TryPublishAnchor(out bool isFinite)
    {
        StopDevice();
        replica.AwaitAnchor();
        using IncomingPayload? spare = replica.TryRent();
        if (spare is null)
        {
            isFinite = true;
            Report(new(IsPublished: false, isFinite));
            return null;
        }

        isFinite = TryCopyTo(spare);
        Report(new(IsPublished: isFinite, isFinite));
        if (!isFinite)
            return null;
        replica.PublishWritten(spare.Memory, Loss);
        return replica.LeaseNewest();
    }

    /// <summary>Copies the model. Returns false if it is not finite.</summary>
    public bool TryCopyTo(IPayload copy) => AllPieces(piece => FiniteCopy.Copy(piece.In(model), piece.In(copy), piece.Tensor.Type));

    /// <inheritdoc cref="Replica.TryPublishConstrained"/>
    public bool TryPublishConstrained()
    {
        StopDevice();
        Open(Plan.Begin(Layout.Whole));
        bool isPublished = replica.TryPublishConstrained(model, Loss);
        Close();
        return isPublished;
    }

    /// <summary>Publishes a copy of the model as it is.</summary>
    public SyncResult PublishCopy(double loss)
    {
        Open(Plan.Begin(Layout.Whole));
        SyncResult result = replica.PublishCopy(model, loss);
        Close();
        Report(result);
        return result;
    }

    /// <summary>Averages a range of the model with a peer's. With the factor 1, it is replaced.</summary>
    public void Mix(IPayload theirs, ByteRange range, double factor)
    {
        Open(Plan.Begin(range));
        LiveKernels.Mix(model, range, theirs, factor);
        foreach (Piece piece in Layout.PiecesOf(range))
            Plan.MarkChanged(piece);
        Samples.Restart(model);
        Close();
    }

    /// <summary>Returns the hash of each piece.</summary>
    public ulong[] Hashes() => [.. LoadedPieces().Select(piece => PieceHashes.Of(piece.In(model)))];

    /// <summary>Copies the model into the memory that the next download gets, so that it can skip the pieces that are equal.</summary>
    public void PrepareDownload()
    {
        if (replica.Newest is not null)
            return;
        using IncomingPayload? spare = replica.TryRent();
        if (spare is null)
            return;
        foreach (Piece piece in LoadedPieces())
            piece.In(model).CopyTo(piece.In(spare));
    }

    /// <summary>Returns true if the program has left the model as the final merge has returned it; otherwise, false.</summary>
    public bool IsUnchanged()
    {
        using Snapshot? returned = replica.LeaseNewest();
        return returned is not null && IsEqualTo(returned);
    }

    /// <summary>Returns true if the model has the same bytes as a snapshot; otherwise, false.</summary>
    public bool IsEqualTo(Snapshot snapshot)
    {
        try
        {
            return AllPieces(piece => piece.In(model).SequenceEqual(piece.In(snapshot)));
        }
        catch (InvalidOperationException)
        {
            // A flat vector is out of reach between calls, and a program may have converted or freed its tensors.
            return false;
        }
    }

    /// <summary>Returns the name of the first tensor with a value that is not finite.</summary>
    public string NotFiniteIn()
    {
        return NameOf(LoadedPieces().FirstOrDefault(IsNotFinite, Layout.Pieces[^1]).Tensor.Name);

        bool IsNotFinite(Piece piece) => !FiniteCopy.IsFinite(piece.In(model), piece.Tensor.Type);
    }

    /// <summary>Waits for the device, and returns the indices of the tensors with a NaN or an infinity that is not constant.</summary>
    public HashSet<int> FindNotFinite()
    {
        AwaitDevice();
        HashSet<int> tensors = [];
        AllPieces(piece =>
        {
            if (!FiniteCopy.IsFinite(piece.In(model), piece.Tensor.Type))
                tensors.Add(piece.Index);
            return true;
        });
        return tensors;
    }

    /// <summary>Stages the planned pieces, and hides infinities that never change, such as those of a mask.</summary>
    public void Open(CopyPlan plan)
    {
        if (_infinities is null)
        {
            _infinities = new(model, LoadedPieces(), plan);
            if (_infinities.Tensor is { } tensor)
                Log.HasInfinities(NameOf(tensor));
        }

        plan.Load(model);
        _infinities.Hide(model);
    }

    /// <summary>Restores the infinities, and copies the changed pieces back.</summary>
    public void Close()
    {
        _infinities!.Restore(model);
        Plan.Store(model);
    }

    /// <summary>Records a step after which the model is finite, as far as is known.</summary>
    public void Stepped() => _lostSteps = 0;

    /// <summary>Reports a step that has produced a NaN or an infinity, and repairs the optimizer if the model has been restored.</summary>
    public void LostStep(bool isRestored)
    {
        if (!isRestored)
        {
            Log.Once("not finite")?.ModelNotFinite("They are not sent to peers until they are finite again");
            _lostSteps++;
            return;
        }

        model.RepairOptimizer();
        Log.Once("not finite")?.ModelNotFinite(
            "They were restored to their last finite values. Unless you have passed the optimizer to the adapter, reset it "
                + $"whenever a step's result has {Wording.Current.ModelWasReplaced}");
        _lostSteps++;
        if (_lostSteps == ManyLostSteps)
            Log.StepsAreLost(ManyLostSteps);
    }

    private static string NameOf(string tensor) => tensor.Length > 0 ? tensor : "the parameter vector";

    private void Report(SyncResult result)
    {
        if (!result.IsPublished)
            DpwaMeter.PublishSkipped(context.Name, result.IsFinite ? "readers" : "not_finite");
        if (!result.IsFinite)
            Log.Once("not finite")?.NotPublishedNotFinite();
    }

    /// <summary>Enumerates the pieces with their infinities. Each is in host memory until the next one.</summary>
    private IEnumerable<Piece> LoadedPieces() => Parts.SelectMany(part =>
    {
        new CopyPlan(Layout).Begin(part).Load(model);
        return Layout.PiecesOf(part).ToArray();
    });

    /// <summary>Returns true if a condition holds for all pieces, with their infinities hidden; otherwise, false.</summary>
    private bool AllPieces(Func<Piece, bool> holds) => Parts.All(part =>
    {
        Open(Plan.Begin(part));
        bool all = Layout.PiecesOf(part).ToArray().All(holds);
        Close();
        return all;
    });
}
