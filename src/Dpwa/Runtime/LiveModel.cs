using Dpwa.Algorithms;
using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Monitoring;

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

    private Replica State => worker.State!;

    private ParameterLayout Layout => worker.Layout!;

    private WorkerLog Log => worker.Log.Visible;

    /// <summary>Exchanges progress between the model and the shared state. Returns whether that has published the model.</summary>
    public bool Share()
    {
        Hide();
        Snapshot? next;
        lock (worker.Writer)
        {
            next = State.Take(model);
            if (next is not null)
                Publish(next);
        }

        _infinities!.Restore(model);
        worker.HasDrift = State.HasDrift;
        WarnOfBatchNorm();
        if (!State.WasFinite)
        {
            WarnOfLostStep(hasState: State.Newest is not null);
            return false;
        }

        _lostSteps = 0;
        WarnIfNotTrained();
        return next is not null;
    }

    /// <summary>Copies the model into a snapshot for peers. Returns null if readers hold every one, or a value is not finite.</summary>
    public Snapshot? Copy()
    {
        Hide();
        Snapshot? copy;
        lock (worker.Writer)
            copy = State.Copy(model);
        _infinities!.Restore(model);
        if (copy is not null)
        {
            WarnIfNotTrained();
            return copy;
        }

        DpwaMeter.PublishSkipped(worker.Name, State.WasFinite ? "readers" : "not_finite");
        if (!State.WasFinite)
            Log.Once("not finite")?.NotPublishedNotFinite();
        return null;
    }

    /// <summary>Averages the model with a peer's, and releases that. With the factor 1, the model is replaced.</summary>
    public void Mix(IPayload theirs, double factor)
    {
        Hide();
        ModelUpdate.Mix(model, Layout, theirs, factor);
        _infinities!.Restore(model);
        theirs.Dispose();
    }

    /// <summary>
    /// Publishes the last model of a training. Returns false if it is not finite, and null if readers hold every snapshot at the moment.
    /// </summary>
    public bool? TryPublishLast()
    {
        if (worker.Method is not Pull)
        {
            // What is not finite has been replaced with the shared state, if there is one.
            bool isShared = Share();
            return isShared || !State.WasFinite ? State.Newest is not null : null;
        }

        if (Copy() is not { } copy)
            return State.WasFinite ? null : false;
        Publish(copy);
        return true;
    }

    /// <summary>Returns the name of the first tensor with a value that is not finite.</summary>
    public string NotFiniteIn()
    {
        int index = 0;
        while (index < Layout.Tensors.Length - 1 && FiniteCopy.IsFinite(model.Segment(index), Layout.Tensors[index].Type))
            index++;
        return NameOf(Layout.Tensors[index].Name);
    }

    private static string NameOf(string tensor) => tensor.Length > 0 ? tensor : "the vector of parameters";

    private void Publish(Snapshot next)
    {
        lock (worker.Gate)
            worker.Publish(next, Loss);
    }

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
        if (_warnedBatchNorm || worker.Method is not AdPsgd { DataDiffer: true })
            return;
        _warnedBatchNorm = true;
        if (Layout.Pieces.Any(static piece => piece is { IsMoment: false, Tensor.Role: TensorRole.Statistic }))
            Log.BatchNormWithOwnData();
    }

    private void WarnIfNotTrained()
    {
        _trainingCheck ??= new(Layout);
        if (_trainingCheck.Look(model, out long unchanged) is { } tensor)
            Log.ParametersNeverChange(unchanged / 1e6, TrainingCheck.Looks, tensor);
    }
}
