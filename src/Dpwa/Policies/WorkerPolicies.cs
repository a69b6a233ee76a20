using System.Numerics.Tensors;
using Dpwa.Progress;

namespace Dpwa.Policies;

/// <summary>
/// The policies of one worker, behind one lock. A policy takes measurements and returns a decision: it has no lock, does no
/// I/O and changes no model. Only the outlier filter is used directly, by the replica while it writes.
/// </summary>
internal sealed class WorkerPolicies
{
    private readonly Lock _lock = new();
    private readonly StepTimer _steps = new();
    private readonly JumpDetector _jumps = new();
    private readonly UndoDetector _undo = new();
    private readonly NonIidDetector _nonIid;
    private readonly LoadIsolation _isolation;
    private readonly TrainerWaitPolicy _wait;

    public WorkerPolicies(DpwaOptions options, ParameterLayout layout)
    {
        Options = options;
        Outliers = new OutlierFilter(options, layout);
        _nonIid = new NonIidDetector(options.Policies.NonIidDetection);
        _isolation = new LoadIsolation(options.Policies.LoadIsolation);
        _wait = new TrainerWaitPolicy(options, _steps);
    }

    public DpwaOptions Options { get; }

    public OutlierFilter Outliers { get; }

    /// <summary>Whether one of the last steps was suddenly much larger than usual.</summary>
    public bool HasJumped
    {
        get
        {
            lock (_lock)
                return _jumps.HasJumped;
        }
    }

    /// <summary>Whether this worker has warned that its link is too slow for the model. Only the training thread uses it.</summary>
    public bool HasSlowLink { get; set; }

    /// <summary>Whether the data seem to be non-IID.</summary>
    public bool IsNonIid
    {
        get
        {
            lock (_lock)
                return _nonIid.IsNonIid;
        }
    }

    /// <summary>The mean duration of the last steps; zero before the second.</summary>
    public TimeSpan StepTime
    {
        get
        {
            lock (_lock)
                return _steps.Step;
        }
    }

    /// <summary>Returns the current decisions.</summary>
    public PolicyState StateIn(long step)
    {
        lock (_lock)
        {
            bool waits = _wait.NextWait(_nonIid.IsNonIid) is not null;
            return new PolicyState(_nonIid.IsNonIid, waits, _isolation.IsActive(step), _undo.IsUndone);
        }
    }

    /// <summary>Records the start of a step.</summary>
    public void StepBegan(TimeSpan now)
    {
        lock (_lock)
            _steps.Stepped(now);
    }

    /// <summary>Records samples of a step that has changed the model, and of the correction that gossip had applied before it.</summary>
    public void Learned(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        lock (_lock)
        {
            _nonIid.Stepped(step, correction);
            _undo.Stepped(step, correction);
            bool isJump = _jumps.Stepped(TensorPrimitives.SumOfSquares(step));
            if (isJump)
                _nonIid.Disturbed();
        }
    }

    /// <summary>Records that the program has loaded weights.</summary>
    public void Loaded(long step)
    {
        lock (_lock)
            _isolation.Loaded(step);
    }

    /// <summary>Returns how long the training thread waits for one more exchange; null if it does not.</summary>
    public TimeSpan? NextWait(int exchanges = 0, TimeSpan waited = default)
    {
        lock (_lock)
            return _wait.NextWait(_nonIid.IsNonIid, exchanges, waited);
    }

    /// <summary>Adds the findings that peers need to the description of a model.</summary>
    public ModelInfo Annotate(in ModelInfo info, long step)
    {
        lock (_lock)
            return info with { IsNonIid = _nonIid.SeesBias, IsIsolated = _isolation.IsActive(step), HasJumped = _jumps.HasJumped };
    }

    /// <summary>Records the duration of an exchange that this worker has begun.</summary>
    public void Exchanged(TimeSpan duration)
    {
        lock (_lock)
            _wait.Exchanged(duration);
    }

    /// <summary>Records an outlier on either side of an exchange.</summary>
    public void Disturbed()
    {
        lock (_lock)
            _nonIid.Disturbed();
    }

    /// <summary>Records an exchange or a one-way message that has been applied.</summary>
    /// <param name="theirs">The description of the peer's model.</param>
    /// <param name="peerStep">The duration of the peer's steps, if it is known.</param>
    public void Averaged(in ModelInfo theirs, TimeSpan? peerStep)
    {
        lock (_lock)
        {
            _nonIid.Exchanged(theirs is { IsNonIid: true, Rejects: false }, peerStep / _steps.Step);
            _isolation.Averaged();
        }
    }
}

/// <summary>The decisions of the policies at one moment; see <see cref="WorkerDecisions"/>.</summary>
internal readonly record struct PolicyState(bool IsNonIid, bool Waits, bool IsIsolated, bool IsUndone);
