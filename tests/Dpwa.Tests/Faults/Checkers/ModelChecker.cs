using Dpwa.Methods.Pull;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>
/// Judges the live model of one process. It is the sum of all changes, by steps and by exchanges, since a state transfer or a load last
/// replaced it.
/// </summary>
internal sealed class ModelChecker(Evidence evidence, VirtualWorker node)
{
    private readonly ModelValues _values = evidence.Values;
    private readonly double _epsilon = evidence.Plan.Layout.Tensors.Max(tensor => tensor.Type.Epsilon());

    /// <summary>The shared state, and the one that the live model has last got.</summary>
    private double[]? _newest, _synced;

    private bool _isCommitting, _isTakenOver, _isLoaded;
    private byte _loads;

    /// <summary>The number of the last snapshot that does not continue the one before.</summary>
    private ulong _replacedAt;

    /// <summary>The largest distance at which this worker has averaged. A load that changes much more is no small one.</summary>
    private double _largestDistance;

    /// <summary>The live model after its last known change.</summary>
    public double[] Live { get; private set; } = evidence.Values.Of(node.Model);

    /// <summary>Begins with the shared state that a late join has brought, if any.</summary>
    public void Begin()
    {
        if (node.Worker.Model!.Parts.Replica.Newest is { } copy)
            (_newest, _loads) = (_synced = evidence.Of(node, copy), copy.Version.Loads);
    }

    /// <summary>Notes that the program has changed the model.</summary>
    public void Trained() => Live = _values.Of(node.Model);

    public void Loaded() => _isLoaded = node.Worker.Model!.Method is not PullMethod;

    /// <summary>Judges what has happened to the live model since its last known change.</summary>
    public void Check()
    {
        // If readers hold every snapshot, or after a state transfer, the model gets its changes without publishing.
        if (_newest != _synced && !node.Worker.Model!.Parts.Replica.HasRemoteUpdates)
            Synced(isPublishedAsLoad: false);
        else
            _values.Same(Live, _values.Of(node.Model), .., "a model has changed without an exchange");
    }

    public void Committing(in ExchangePlan plan, in ModelInfo theirs, Snapshot own, Snapshot? next)
    {
        _isCommitting = next is not null;
        if (plan.Action == ExchangeAction.AdoptFinal)
            return;
        Check();
        Assert.True(own.Sequence >= _replacedAt, "a plan was committed although the model has been replaced since");
        if (plan.Action == ExchangeAction.Adopt)
            (_isTakenOver, _replacedAt) = (true, node.Worker.Model!.Parts.Replica.Newest!.Sequence + 1);
        if (plan.Action == ExchangeAction.Average)
        {
            double distance = ModelValues.Distance(evidence.Of(node, own), evidence.Of(theirs));
            _largestDistance = Math.Max(_largestDistance, distance + _epsilon * ModelValues.Norm(_newest!));
        }
    }

    public void Published(Snapshot next)
    {
        double[] published = evidence.Publish(node, next);
        if (!_isCommitting)
        {
            bool isLoad = _newest is not null && next.Version.Loads != _loads;
            if (_newest is not null)
                Synced(isLoad);
            _values.Same(Live, published, .., "the trainer has published something else than its model");
            (_synced, _replacedAt) = (published, isLoad ? next.Sequence : _replacedAt);
        }

        (_newest, _loads, _isCommitting) = (published, next.Version.Loads, false);
    }

    private void Synced(bool isPublishedAsLoad)
    {
        double[] now = _values.Of(node.Model), newest = _newest!, synced = _synced!;
        if (isPublishedAsLoad)
        {
            _values.Same(Live, now, .., "loaded weights have changed");
            evidence.Count(Occurrence.Load);
            evidence.Count(Occurrence.LoadDropsUpdates, newest != synced);
        }
        else
        {
            Assert.False(_isLoaded && ModelValues.Distance(Live, synced) > 4 * _largestDistance, "a load was treated as a step");
            evidence.Count(Occurrence.SmallLoad, _isLoaded);
            if (_isTakenOver)
                _values.Same(newest, now, .., "the model is not the one that was taken over");
            for (int i = 0; i < _values.Count && !_isTakenOver; i++)
            {
                double rounding = _values.Rounding(i, ModelValues.Largest(Live[i], newest[i], synced[i], now[i]));
                _values.Near(i, Live[i] + (newest[i] - synced[i]), now[i], rounding, "the model is not the sum of all changes");
            }
        }

        (Live, _synced, _isTakenOver, _isLoaded) = (now, newest, false, false);
    }
}
