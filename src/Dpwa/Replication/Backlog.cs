using Dpwa.Progress;

namespace Dpwa.Replication;

/// <summary>The steps that a worker has held back, and that no packet may stand for yet. The lock of the ledgers guards it.</summary>
/// <remarks>
/// The first packet after an outage carries only a small part of them, and the worker may then copy a peer's model, which drops the
/// rest. So they count only after the worker has published for a while. Until then, they are gaps, which the run would repeat.
/// They stay gaps if some peers may have missed the packets that carried them.
/// </remarks>
internal sealed class Backlog
{
    /// <summary>The steps in which a worker publishes most of a residual on a fast link, and decides whether to copy a model.</summary>
    private const int StepsToSend = 10;

    private bool _isHolding;
    private long _sentAtStep;
    private int _fewestWorkers;

    public RangeSet Samples { get; } = new();

    public uint Steps { get; private set; }

    /// <summary>Returns true if the steps may not have reached all who get the next packet: some are new, or it has no updates.</summary>
    public bool MayBeMissed(bool hasUpdates, int workers)
    {
        _fewestWorkers = Math.Min(_fewestWorkers, workers);
        return Steps > 0 && (!hasUpdates || workers > _fewestWorkers);
    }

    /// <summary>Notes a packet without updates.</summary>
    public void Hold() => _isHolding = true;

    /// <summary>Notes a packet with updates.</summary>
    /// <param name="step">The worker's step.</param>
    /// <param name="unsent">The samples for which no packet has stood yet.</param>
    /// <param name="unsentSteps">Their steps.</param>
    /// <param name="workers">The workers that are connected, including this one.</param>
    public void Publish(long step, RangeSet unsent, uint unsentSteps, int workers)
    {
        if (_isHolding && unsentSteps > StepsToSend && !unsent.IsEmpty)
        {
            Samples.CopyFrom(unsent);
            Steps = unsentSteps;
            _sentAtStep = step + StepsToSend;
            _fewestWorkers = workers;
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
