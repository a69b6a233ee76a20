namespace Dpwa.Membership;

/// <summary>
/// Decides whether this worker's loop has stalled: it has taken no step for a while, although its peers have taken several. Heartbeats
/// come from another thread, so a hung loop would otherwise stay the main process and nobody would write checkpoints.
/// </summary>
/// <remarks>The worker itself decides and publishes it, so all workers agree. A stall ends with the first step that is in time.</remarks>
internal sealed class StallDetector
{
    /// <summary>The number of ticks without a step from which the loop may have stalled.</summary>
    private const int Ticks = 20;

    /// <summary>The mean number of steps that the peers must have taken meanwhile.</summary>
    private const int PeerSteps = 8;

    private int _idleTicks;
    private double _peerStepsBefore;
    private bool _isLate;

    public bool IsStalled { get; private set; }

    /// <summary>Counts a tick, given the mean number of steps of the peers.</summary>
    public void Tick(double peerSteps)
    {
        if (_idleTicks == 0)
            _peerStepsBefore = peerSteps;
        _idleTicks++;
        if (_idleTicks >= Ticks && peerSteps >= _peerStepsBefore + PeerSteps)
        {
            _isLate = true;
            IsStalled = true;
        }
    }

    public void Stepped()
    {
        IsStalled = _isLate;
        _isLate = false;
        _idleTicks = 0;
    }
}
