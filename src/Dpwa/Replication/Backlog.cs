using Dpwa.Progress;

namespace Dpwa.Replication;

/// <summary>The steps that a worker has held back, and that no packet may stand for yet. The lock of the ledgers guards it.</summary>
/// <remarks>
/// The first packet after an outage carries only a small part of them, and the worker may then copy a peer's model, which drops the
/// rest. So they count only after the worker has published for a while. Until then, they are gaps, which the run would repeat.
/// </remarks>
internal sealed class Backlog
{
    /// <summary>The steps in which a worker publishes most of a residual on a fast link, and decides whether to copy a model.</summary>
    private const int StepsToSend = 10;

    private bool _isHolding;
    private long _sentAtStep;

    public RangeSet Samples { get; } = new();

    public uint Steps { get; private set; }

    /// <summary>Notes a packet without updates.</summary>
    public void Hold() => _isHolding = true;

    /// <summary>Notes a packet with updates.</summary>
    /// <param name="step">The worker's step.</param>
    /// <param name="unsent">The samples for which no packet has stood yet.</param>
    /// <param name="unsentSteps">Their steps.</param>
    public void Publish(long step, RangeSet unsent, uint unsentSteps)
    {
        if (_isHolding && unsentSteps > StepsToSend && !unsent.IsEmpty)
        {
            Samples.CopyFrom(unsent);
            Steps = unsentSteps;
            _sentAtStep = step + StepsToSend;
        }
        else if (step >= _sentAtStep)
        {
            Clear();
        }

        _isHolding = false;
    }

    public void Clear()
    {
        Samples.Clear();
        Steps = 0;
        _isHolding = false;
    }
}
