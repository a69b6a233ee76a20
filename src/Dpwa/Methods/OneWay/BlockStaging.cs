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
internal sealed class BlockStaging(WorkerContext context, WorkerPolicies policies, LiveModel live, MethodRunner runner)
{
    /// <summary>The share of a step that visits may take on the training thread.</summary>
    private const double MaxShare = 0.1;

    /// <summary>The blocks that the current step visits.</summary>
    private readonly List<int> _round = [];

    /// <summary>The blocks that are staged at the moment.</summary>
    private readonly List<int> _part = [];
    private readonly bool[] _isDue = new bool[runner.Blocks.Length];

    private bool _hasJobs;

    // These delegates are created once, so that a step allocates nothing.
    private Func<int, bool> ClaimBlock => field ??= Claim;

    private Func<int, bool> NeedsUpdate => field ??= block => _isDue[block] || runner.Affects(block);

    private Action<int> UpdateAt => field ??= position => Update(_part[position]);

    /// <summary>Gives the model's device its jobs, once.</summary>
    public void TakeDevice()
    {
        if (!_hasJobs && live.Queue is { } queue)
            queue.Use(VisitJob.CreatePair(context, policies, live.Samples, queue.Device, runner));
        _hasJobs = true;
    }

    /// <summary>Applies all pending changes after a step, and visits the blocks that are due. Returns false after a NaN.</summary>
    public bool Step()
    {
        if (TryQueueStep())
            return true;
        live.StopDevice();

        TimeSpan began = context.Now;
        Sample();
        runner.PlanRound(_round, MaxShare * policies.StepTime, ClaimBlock);
        runner.BeginRound(_round);
        Update();
        runner.EndRound(_round, context.Now - began);
        if (!runner.HasFoundNotFinite && !live.HasInfinities)
            live.Queue?.TryStart();
        return !runner.HasFoundNotFinite;
    }

    /// <summary>Applies the pending changes and resets.</summary>
    public void Update() => Stage(NeedsUpdate, UpdateAt);

    /// <summary>Records the change of the sampled weights as a step. Returns its squared norm, which is 0 if there was none.</summary>
    public double Sample()
    {
        live.Open(live.Plan.Begin(default));
        double squared = live.Samples.RecordStep(live.Samples.ReadSamples(live.Parameters));
        if (!double.IsFinite(squared))
            runner.HasFoundNotFinite = true;
        live.Close();
        return squared;
    }

    /// <summary>Returns the squared distance between the model and the anchor.</summary>
    public double Measure()
    {
        double[] distances = new double[_isDue.Length];
        Stage(_ => true, at => distances[_part[at]] = runner.DistanceOf(_part[at], ElementsOf(_part[at])));
        return distances.Sum();
    }

    /// <inheritdoc cref="MethodRunner.Finish"/>
    public void Finish(bool takesChanges) => Stage(_ => true, at => runner.Finish(_part[at], ElementsOf(_part[at]), takesChanges));

    /// <summary>Leaves the step to the device. Returns false if the training thread must do it.</summary>
    private bool TryQueueStep()
    {
        if (live.Queue is not { IsRunning: true } queue)
            return false;
        if (runner.NeedsHost || runner.HasFoundNotFinite)
            return false;
        return queue.TryQueue();
    }

    /// <summary>Marks a block for a visit. The training thread can read any block, so this always succeeds.</summary>
    private bool Claim(int block)
    {
        _isDue[block] = true;
        return true;
    }

    private Span<byte> ElementsOf(int block) => runner.Blocks[block].In(live.Parameters);

    private void Update(int block)
    {
        bool hasChanged = runner.Update(block, ElementsOf(block), visits: _isDue[block]);
        if (hasChanged)
            live.Plan.MarkChanged(runner.Blocks[block]);
        _isDue[block] = false;
    }

    /// <summary>Stages the blocks that are needed, a part at a time, and calls an action with each position in the part.</summary>
    private void Stage(Func<int, bool> isNeeded, Action<int> action)
    {
        Piece[] blocks = runner.Blocks;
        for (int next = 0; next < blocks.Length;)
        {
            CopyPlan plan = live.Plan.Begin(default);
            _part.Clear();
            for (long bytes = 0; next < blocks.Length && bytes < LiveModel.MaxPartBytes; next++)
            {
                if (!isNeeded(next))
                    continue;
                _part.Add(next);
                plan.Add(blocks[next]);
                bytes += blocks[next].Length;
            }

            live.Open(plan);
            runner.LockStripes.ForEach(_part, action);
            if (next == blocks.Length)
                live.Samples.RecordCorrection(live.Samples.ReadSamples(live.Parameters));
            live.Close();
        }
    }
}
