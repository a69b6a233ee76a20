using System.Runtime.CompilerServices;
using Dpwa.Methods.OneWay;
using Dpwa.Methods.Sparse;
using Dpwa.Progress;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>
/// Stands between the engine and the one-way method of one process, and keeps its own account of the anchor and the true weights. They may
/// change only by a step, by the method's <see cref="IRule"/>, and by the few things that the engine is documented to do.
/// </summary>
internal sealed class OneWayChecker : OneWayMethod
{
    /// <summary>Healthy values stay below the first limit, and an outlier of the largest kind exceeds the second.</summary>
    private const double Moderate = 500, Huge = 2000;

    /// <summary>The number of visits of a block after which the outlier filter must know what is usual.</summary>
    private const int ManyVisits = 6;

    private readonly Evidence _evidence;
    private readonly ModelValues _values;
    private readonly VirtualWorker _node;
    private readonly OneWayHost _host;
    private readonly OneWayMethod _method;
    private readonly IRule _rule;
    private readonly ExpectedWeights _weights;
    private readonly List<byte[]> _sent = [];

    /// <summary>The anchor as it was last seen. It has NaNs where a download has brought values that have not been seen yet.</summary>
    private readonly double[] _anchor;

    /// <summary>The visits of each block while all values were moderate.</summary>
    private readonly int[] _calmVisits;

    private double[] _live;
    private double _largestValue, _largestStep;
    private bool _isDownloaded, _mustBeLoad, _isLoaded, _hasMoved;

    public OneWayChecker(Evidence evidence, VirtualWorker worker, OneWayHost host)
    {
        (_evidence, _values, _node, _host, _live) = (evidence, evidence.Values, worker, host, evidence.Values.Of(worker.Model));
        (_anchor, _weights, _calmVisits) = (new double[_values.Count], new(_values), new int[Runner.Blocks.Length]);
        (_method, MethodOf(Runner)) = (MethodOf(Runner), this);
        _rule = _method is SparseGossip ? new SparseRule(evidence, _weights) : new GoSgdRule(evidence, _weights);
        PublisherOf(Runner).Appended = message => _sent.Add(message.ToArray());
    }

    /// <summary>The anchor of a worker that has one.</summary>
    public double[] Anchor => _values.Of(_node.Worker.Model!.Parts.Replica.Newest!);

    private MethodRunner Runner => _host.Runner;

    private bool IsDownloading => _host.Download.IsActive;

    private ModelInfo Status =>
        _node.Worker.Model!.Parts.Policies.Annotate(_node.Worker.Ledgers.Info, _node.Worker.Ledgers.Step);

    public override void Reset(int blocks)
    {
        _method.Reset(blocks);
        _rule.Reset(blocks);
        (_isDownloaded, _mustBeLoad) = (IsDownloading, false);
        _evidence.Count(Occurrence.LoadedAnchor, _isLoaded && !_isDownloaded);
        _weights.Restart(_values.Of(_node.Model));
        if (!_isDownloaded)
        {
            Record(0, _values.Of(_node.Model));
            return;
        }

        // The outlier filter forgets what was usual for the old model.
        Array.Fill(_anchor, double.NaN);
        Array.Clear(_calmVisits);
    }

    public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
    {
        var call = new BlockCall(block, _values.FirstOf(block.Index), Look(block), _sent);
        double[] visited = [.. weights];
        _sent.Clear();
        _method.Visit(block, weights);
        _evidence.Judge(() =>
        {
            Assert.False(_mustBeLoad, "a load was treated as a step");
            _weights.Check(call.First, visited, "a visit has got other weights than the true ones");
            _rule.Visited(call, visited, after: AnchorOf(block));
            _calmVisits[block.Index] += _largestValue < Moderate ? 1 : 0;
            End(call);
        });
    }

    public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
    {
        var call = new BlockCall(block, _values.FirstOf(block.Index), Look(block), _sent);
        (byte[] bytes, int sender) = (message.ToArray(), _evidence.IndexOf(peer));
        _sent.Clear();
        bool isValid = _method.Receive(peer, block, message);
        _evidence.Judge(() =>
        {
            Assert.True(isValid, "a peer's message was called malformed");
            bool needsSameStart = _method.RequiresCommonModel && _evidence.Plan.Options.Bootstrap != BootstrapSource.None;
            _evidence.Messages.Received(_node, sender, block.Index, bytes, IsDownloading ? null : Status, needsSameStart);
            if (block.TimesUsual > 0)
                Rejected(call, peer);
            else
                Accepted(call, sender, bytes);
            End(call);
        });
        return isValid;
    }

    /// <summary>Judges the time since the last call of the training loop, in which the live model must not have changed.</summary>
    public void Check()
    {
        _values.Same(_live, _values.Of(_node.Model), .., "a model has changed outside of a step");
        if (Runner.HasAnchor)
            Compare(0, Anchor);
    }

    /// <summary>Notes that the program has changed the model, and whether it has called that a load.</summary>
    public void Trained(bool isLoaded)
    {
        double[] now = _values.Of(_node.Model);
        double step = ModelValues.Distance(_live, now);
        _hasMoved = Enumerable.Range(0, now.Length).Any(i => _values.Tensors[i].Role == TensorRole.Parameter && now[i] != _live[i]);
        (_isLoaded, _mustBeLoad) = (isLoaded, isLoaded && step > Math.Max(0.2 * ModelValues.Norm(now), 20 * _largestStep));
        (_live, _largestStep) = (now, Math.Max(_largestStep, step));
        _largestValue = Math.Max(_largestValue, ModelValues.Largest(now));
        if (_isDownloaded && Runner.HasAnchor)
            _weights.Restart([.. _anchor]);
        else
            _weights.Live = now;
    }

    /// <summary>Judges the end of a late join that has brought a model.</summary>
    public void Joined()
    {
        Compare(0, Anchor);
        _weights.Restart([.. _anchor]);
        Waited(isRestored: false);
    }

    /// <summary>Judges the end of a step, after which the live model has the true weights.</summary>
    public void Waited(bool isRestored)
    {
        Assert.False(_mustBeLoad, "a load was treated as a step");
        if (!Runner.HasAnchor)
        {
            Check();
            return;
        }

        (double[] now, double[] anchor) = (_values.Of(_node.Model), Anchor);
        Assert.True(!isRestored || !ModelValues.IsFinite(_live), "a finite model was replaced with the anchor");
        _evidence.Count(Occurrence.RestoredModel, isRestored);
        for (int block = 0; block < _calmVisits.Length; block++)
        {
            (int first, int end) = (_values.FirstOf(block), _values.FirstOf(block + 1));

            // Without peers, and after an edit, the anchor follows the model.
            bool mayFollow = Runner.Workers == 1 || MayBeEdit(first, now[first..end]);
            if (mayFollow && anchor.AsSpan(first..end).SequenceEqual(now.AsSpan(first..end)))
                Record(first, anchor[first..end]);
            if (isRestored)
                _values.Same(anchor, now, first..end, "a restored model is not the anchor");
            else if (!IsDiscarded(first, now[first..end]))
                _weights.Check(first, now[first..end], "the model is not the result of its steps and the rule");
        }

        Compare(0, anchor);
        _weights.Restart(now);
        (_live, _isDownloaded, _isLoaded) = (now, false, false);
    }

    /// <summary>Judges the worker's contribution to the final merge, and returns it.</summary>
    public double[] Finished()
    {
        // A change of the parameters after the last step counts as a constraint, which drops the pending changes. A model that has been
        // downloaded since then still replaces the stale one.
        double[] last = Anchor;
        if (_hasMoved && !_isDownloaded)
            _weights.Restart(_live);
        for (int block = 0; block < _calmVisits.Length; block++)
        {
            (int first, int end) = (_values.FirstOf(block), _values.FirstOf(block + 1));
            if (!IsDiscarded(first, last[first..end]))
                _weights.Check(first, last[first..end], "a worker merges other weights than its true ones");
        }

        return last;
    }

    private static double[] AnchorOf(WeightBlock block) => ModelValues.Of(block.Elements, block.Tensor.Type);

    private void Accepted(BlockCall call, int sender, byte[] message)
    {
        double[] after = AnchorOf(call.Block);
        _rule.Received(call, message, after);
        bool knowsBetter = _method is SparseGossip && _calmVisits[call.Block.Index] >= ManyVisits && _largestValue < Moderate;
        Assert.False(knowsBetter && ModelValues.Largest(after) > Huge, "a huge outlier was accepted");
        _evidence.Active.Add(_node.Host.Index);
        _evidence.Averaged.Add((_node.Host.Index, sender));
        _evidence.Count(Occurrence.MessageInDownload, IsDownloading);
        _evidence.Count(Occurrence.ForwardedMessage, _evidence.Plan.IsHidden(sender) && _evidence.Plan.IsHidden(_node.Host.Index));
    }

    private void Rejected(BlockCall call, string peer)
    {
        Assert.True(_evidence.Plan.HasFaults || !_evidence.Plan.StartsAlike, "a healthy peer's message was rejected");
        _values.Same(call.Before, AnchorOf(call.Block), .., "a rejected message has changed the anchor");
        if (!IsDownloading)
            _evidence.Rejections.Add((_node.Worker.Endpoint.Incarnation, peer));
        _evidence.Count(Occurrence.RejectedMessage);
    }

    private void End(BlockCall call)
    {
        Record(call.First, AnchorOf(call.Block));
        foreach (byte[] message in _sent)
            _evidence.Messages.Sent(_node, call.Block.Index, message, Status);
    }

    /// <summary>Returns true if a block has been set to the anchor, and was far enough from it, or not finite.</summary>
    private bool IsDiscarded(int first, double[] block)
    {
        double[] anchor = _anchor[first..(first + block.Length)];
        double limit = 0.49 * ModelValues.Norm(anchor) / Math.Sqrt(block.Length);
        IEnumerable<int> all = Enumerable.Range(0, block.Length);
        bool isDiscarded = all.Any(i => !(Math.Abs(_weights[first + i] - anchor[i]) <= limit))
            && all.All(i => Math.Abs(block[i] - anchor[i]) <= _weights.Rounding(first + i, anchor[i]));
        _evidence.Count(Occurrence.DiscardedResidual, isDiscarded);
        return isDiscarded;
    }

    /// <summary>Returns true if a block's difference from the anchor removes a part of the anchor.</summary>
    private bool MayBeEdit(int first, double[] block)
    {
        double[] anchor = _anchor[first..(first + block.Length)];
        return anchor.Zip(block, (old, now) => old * (now - old)).Sum() < -0.24 * Math.Pow(ModelValues.Distance(anchor, block), 2);
    }

    private double[] Look(WeightBlock block)
    {
        double[] anchor = AnchorOf(block);
        _evidence.Judge(() => Compare(_values.FirstOf(block.Index), anchor));
        return anchor;
    }

    /// <summary>Fails unless a part of the anchor is as it was last seen, or, after a download, as a peer has had it.</summary>
    private void Compare(int first, double[] anchor)
    {
        for (int i = first; i < first + anchor.Length; i++)
        {
            if (!double.IsNaN(_anchor[i]))
                _values.Near(i, _anchor[i], anchor[i - first], tolerance: 0, "the anchor has changed outside of the method");
            else if (!_evidence.Shared.Contains((i, anchor[i - first])))
                Assert.Fail($"a download has brought a value that no worker has had: element {i} is {anchor[i - first]}");
        }

        Record(first, anchor);
    }

    private void Record(int first, double[] anchor)
    {
        Assert.True(ModelValues.IsFinite(anchor), "an anchor is not finite");
        for (int i = first; i < first + anchor.Length; i++)
        {
            if (_anchor[i] != anchor[i - first])
                _evidence.Shared.Add((i, _anchor[i] = anchor[i - first]));
        }

        _largestValue = Math.Max(_largestValue, ModelValues.Largest(anchor));
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_method")]
    private static extern ref OneWayMethod MethodOf(MethodRunner runner);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_publisher")]
    private static extern ref Publisher PublisherOf(MethodRunner runner);
}
