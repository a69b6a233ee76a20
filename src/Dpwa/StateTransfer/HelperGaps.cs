using Dpwa.Progress;
using Dpwa.Reconciliation;

namespace Dpwa.StateTransfer;

/// <summary>The gaps of the workers that have sent parts of an anchor. The copy may lack those samples too.</summary>
/// <remarks>A worker that has started a little later often lacks its peers' first steps for good. Any thread may call this class.</remarks>
internal sealed class HelperGaps
{
    private readonly Lock _lock = new();
    private readonly SortedList<ulong, Ledger> _latest = [];

    /// <summary>Notes the ledger that has come with a helper's fragment. Packets that are merely under way do not count.</summary>
    public void Note(ulong helper, Ledger ledger, Ledger copy)
    {
        if (!Reconciler.LacksClearlyMore(ledger.MissingSamples, copy.MissingSamples, copy))
            return;
        var latest = new Ledger();
        latest.CopyFrom(ledger);
        lock (_lock)
            _latest[helper] = latest;
    }

    /// <summary>Passes each ledger with gaps to an action, and forgets it.</summary>
    public void Take(Action<Ledger> use)
    {
        lock (_lock)
        {
            foreach (Ledger ledger in _latest.Values)
                use(ledger);
            _latest.Clear();
        }
    }
}
