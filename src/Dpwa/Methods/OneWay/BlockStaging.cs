using Dpwa.Execution;
using Dpwa.Policies;
using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.OneWay;

/// <summary>Brings the blocks of the live model to a <see cref="MethodRunner"/>, and its changes back.</summary>
/// <remarks>
/// A step is a <see cref="VisitJob"/> if the model's device can queue one. Otherwise, it completes at once and in place. A model outside of
/// host memory is then staged a part at a time, so it needs no whole copy on the host.
/// </remarks>
internal sealed class BlockStaging
{
    /// <summary>The share of a step that visits may take on the training thread.</summary>
    private const double MaxShare = 0.1;

    private readonly WorkerContext _context;
    private readonly WorkerPolicies _policies;
    private readonly MethodRunner _runner;
    private readonly LiveModel _live;

    /// <summary>The blocks that the current step visits.</summary>
    private readonly List<int> _round = [];

    /// <summary>The blocks that are staged at the moment.</summary>
    private readonly List<int> _part = [];
    private readonly bool[] _isDue;

    // These delegates are created once, so that a step allocates nothing.
    private readonly Func<int, bool> _claim;
    private readonly Func<int, bool> _needsUpdate;
    private readonly Action<int> _update;

    private bool _hasJobs;

    public BlockStaging(WorkerContext context, WorkerPolicies policies, LiveModel live, MethodRunner runner)
    {
        _context = context;
        _policies = policies;
        _runner = runner;
        _live = live;
        _isDue = new bool[runner.Blocks.Length];
        _claim = Claim;
        _needsUpdate = block => _isDue[block] || runner.Affects(block);
        _update = position => Update(_part[position]);
    }

    /// <summary>Replaces the jobs of an earlier method on the model's device, once.</summary>
    public void TakeDevice()
    {
        if (!_hasJobs && _live.Queue is { } queue)
            queue.Use(VisitJob.CreatePair(_context, _policies, _live.Samples, queue.Device, _runner));
        _hasJobs = true;
    }

    /// <summary>Applies all pending changes after a step, and visits the blocks that are due. Returns false after a NaN.</summary>
    public bool Step()
    {
        StagingQueue? queue = _live.Queue;
        if (TryQueueStep())
            return true;
        _live.AwaitDevice();
        queue?.Flush();

        TimeSpan began = _context.Now;
        Sample();
        _runner.PlanRound(_round, MaxShare * _policies.StepTime, _claim);
        _runner.BeginRound(_round);
        Update();
        _runner.EndRound(_round, _context.Now - began);
        if (!_runner.HasFoundNotFinite && !_live.HasInfinities)
            queue?.TryStart();
        return !_runner.HasFoundNotFinite;
    }

    /// <summary>Applies the pending changes and resets.</summary>
    public void Update() => Stage(_needsUpdate, _update);

    /// <summary>Records the change of the sampled weights as a step. Returns its squared norm, which is 0 if there was none.</summary>
    public double Sample()
    {
        _live.Open(_live.Plan.Begin(default));
        double squared = _live.Samples.RecordStep(_live.Samples.ReadSamples(_live.Parameters));
        if (!double.IsFinite(squared))
            _runner.HasFoundNotFinite = true;
        _live.Close();
        return squared;
    }

    /// <summary>Returns the squared distance between the model and the anchor.</summary>
    public double Measure()
    {
        double[] distances = new double[_isDue.Length];
        Stage(_ => true, at => distances[_part[at]] = _runner.DistanceOf(_part[at], ElementsOf(_part[at])));
        return distances.Sum();
    }

    /// <inheritdoc cref="MethodRunner.Finish"/>
    public void Finish(bool takesChanges) => Stage(_ => true, at => _runner.Finish(_part[at], ElementsOf(_part[at]), takesChanges));

    /// <summary>Leaves the step to the device. Returns false if the training thread must do it.</summary>
    private bool TryQueueStep()
    {
        if (_live.Queue is not { IsRunning: true } queue)
            return false;
        if (_runner.NeedsHost || _runner.HasFoundNotFinite)
            return false;
        return queue.TryQueue();
    }

    /// <summary>Marks a block for a visit. The training thread can read any block, so this always succeeds.</summary>
    private bool Claim(int block)
    {
        _isDue[block] = true;
        return true;
    }

    private Span<byte> ElementsOf(int block) => _runner.Blocks[block].In(_live.Parameters);

    private void Update(int block)
    {
        bool hasChanged = _runner.Update(block, ElementsOf(block), visits: _isDue[block]);
        if (hasChanged)
            _live.Plan.MarkChanged(_runner.Blocks[block]);
        _isDue[block] = false;
    }

    /// <summary>Stages the blocks that are needed, a part at a time, and calls an action with each position in the part.</summary>
    private void Stage(Func<int, bool> isNeeded, Action<int> action)
    {
        Piece[] blocks = _runner.Blocks;
        for (int next = 0; next < blocks.Length;)
        {
            CopyPlan plan = _live.Plan.Begin(default);
            _part.Clear();
            for (long bytes = 0; next < blocks.Length && bytes < LiveModel.MaxPartBytes; next++)
            {
                if (!isNeeded(next))
                    continue;
                _part.Add(next);
                plan.Add(blocks[next]);
                bytes += blocks[next].Length;
            }

            _live.Open(plan);
            _runner.LockStripes.ForEach(_part, action);
            if (next == blocks.Length)
                _live.Samples.RecordCorrection(_live.Samples.ReadSamples(_live.Parameters));
            _live.Close();
        }
    }
}
