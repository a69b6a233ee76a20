using Dpwa.Algorithms;
using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Replicas;

namespace Dpwa.Runtime;

/// <summary>The model that the training thread changes. Publishes it, applies what peers contribute, and warns if it is unwell.</summary>
internal sealed class LiveModel(Worker worker, IParameterSet model)
{
    /// <summary>The number of consecutive lost steps that triggers a warning.</summary>
    private const int ManyLostSteps = 20;

    private TrainingCheck? _trainingCheck;
    private ConstantInfinities? _infinities;
    private bool _warnedBatchNorm;
    private int _lostSteps;

    /// <summary>The last loss that is a number. It is sent with the parameters.</summary>
    public double Loss { get; set => field = double.IsFinite(value) ? value : field; }

    private Replica Replica => worker.Replica!;

    private ParameterLayout Layout => worker.Layout!;

    private WorkerLog Log => worker.Log.Visible;

    private bool Recovers => worker.Options.Policies.NanRecovery;

    /// <summary>Exchanges progress between the model and the shared state.</summary>
    public SyncResult Sync()
    {
        Hide();
        SyncResult result = Replica.Sync(model, Loss, Recovers);
        _infinities!.Restore(model);
        if (!result.IsFinite)
        {
            WarnOfLostStep(isReplaced: Recovers && Replica.Newest is not null);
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
        Hide();
        SyncResult result = Replica.PublishCopy(model, loss);
        _infinities!.Restore(model);
        if (result.IsPublished)
        {
            WarnIfNotTrained();
            return result;
        }

        DpwaMeter.PublishSkipped(worker.Name, result.IsFinite ? "readers" : "not_finite");
        if (!result.IsFinite)
            Log.Once("not finite")?.NotPublishedNotFinite();
        return result;
    }

    /// <summary>Averages the model with a peer's, and releases that. With the factor 1, the model is replaced.</summary>
    public void Mix(IncomingPayload theirs, double factor)
    {
        Hide();
        ModelUpdate.Mix(model, theirs.Range, theirs, factor);
        _infinities!.Restore(model);
        theirs.Dispose();
    }

    /// <summary>
    /// Publishes the last model of a training. Returns false if it is not finite, and null if readers hold every snapshot at the moment.
    /// </summary>
    public bool? TryPublishLast()
    {
        // With local steps, a change since the last sync is training.
        if (worker.Options is { Exchange: ExchangeKind.Swap, ExchangeEvery: 1 } && TryPublishConstrained())
            return true;
        SyncResult result = worker.Method is Pull ? PublishCopy(Loss) : Sync();
        if (result.IsFinite)
            return result.IsPublished ? true : null;

        // The shared state has replaced the model, if there is one.
        return worker.Method is not Pull && Recovers && Replica.Newest is not null;
    }

    /// <summary>Returns the name of the first tensor with a value that is not finite.</summary>
    public string NotFiniteIn()
    {
        int index = 0;
        while (index < Layout.Tensors.Length - 1 && FiniteCopy.IsFinite(model.Segment(index), Layout.Tensors[index].Type))
            index++;
        return NameOf(Layout.Tensors[index].Name);
    }

    private bool TryPublishConstrained()
    {
        Hide();
        bool isPublished = Replica.TryPublishConstrained(model, Loss);
        _infinities!.Restore(model);
        return isPublished;
    }

    private static string NameOf(string tensor) => tensor.Length > 0 ? tensor : "the vector of parameters";

    /// <summary>Replaces infinities that never change, such as those of a mask, until they are restored.</summary>
    private void Hide()
    {
        if (_infinities is null)
        {
            _infinities = ConstantInfinities.Find(model, Layout);
            if (_infinities.Tensor is not null)
                Log.HasInfinities(NameOf(_infinities.Tensor));
        }

        _infinities.Hide(model);
    }

    private void WarnOfLostStep(bool isReplaced)
    {
        Log.Once("not finite")?.ModelNotFinite(
            !isReplaced ? "nothing is shared until they are finite"
            : Layout.HasOptimizerState ? "the shared state of the workers has replaced them, and the optimizer's state too"
            : "the shared state of the workers has replaced them; reset the optimizer's momentum, which may not be finite either "
                + "(UpdateResult.ModelWasReplaced tells when)");
        if (isReplaced && ++_lostSteps == ManyLostSteps)
            Log.StepsAreLost(ManyLostSteps);
    }

    private void WarnOfBatchNorm()
    {
        if (_warnedBatchNorm || !worker.Policies!.NonIid.IsNonIid)
            return;
        _warnedBatchNorm = true;
        if (Layout.Tensors.Any(static tensor => tensor is { Role: TensorRole.Statistic, IsNeverNegative: true }))
            Log.BatchNormWithOwnData();
    }

    private void WarnIfNotTrained()
    {
        _trainingCheck ??= new(Layout);
        if (_trainingCheck.Look(model, out long unchanged) is { } tensor)
            Log.ParametersNeverChange(unchanged / 1e6, TrainingCheck.Looks, tensor);
    }
}
