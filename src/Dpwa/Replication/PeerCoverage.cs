using Dpwa.Membership;
using Dpwa.Progress;

namespace Dpwa.Replication;

/// <summary>Remembers how complete each peer's model was in its last packet. Any thread may call it.</summary>
internal sealed class PeerCoverage
{
    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, Report> _reports = [];

    /// <summary>Records the ledger of a packet that has arrived in a step of this worker.</summary>
    public void Set(ulong peer, Ledger ledger, long step)
    {
        lock (_lock)
            _reports[peer] = new(ledger.Plan, ledger.Coverage, ledger.MissingSamples, ledger.IsDone, step);
    }

    /// <summary>Forgets a peer whose packets have had an outlier.</summary>
    public void Remove(ulong peer)
    {
        lock (_lock)
            _reports.Remove(peer);
    }

    public void Clear()
    {
        lock (_lock)
            _reports.Clear();
    }

    /// <summary>Returns the best values among the live peers that follow the plan of a ledger.</summary>
    /// <param name="own">The ledger.</param>
    /// <param name="members">Tells who is alive.</param>
    /// <param name="sinceStep">The step of this worker before which a count of missing samples is outdated.</param>
    public BestCoverage Best(Ledger own, MembershipSnapshot members, long sinceStep)
    {
        double coverage = 0;
        long missing = long.MaxValue;
        bool isDone = false;
        lock (_lock)
        {
            foreach ((ulong peer, Report report) in _reports)
            {
                if (report.Plan != own.Plan || members.IsGone(peer))
                    continue;
                coverage = Math.Max(coverage, report.Coverage);
                isDone |= report.IsDone && report.Missing <= own.MissingSamples;
                if (report.Step >= sinceStep)
                    missing = Math.Min(missing, report.Missing);
            }
        }

        return new(coverage, missing, isDone);
    }

    private readonly record struct Report(TrainingPlan Plan, double Coverage, long Missing, bool IsDone, long Step);
}

/// <summary>The most complete models of the peers.</summary>
/// <param name="Coverage">The greatest <see cref="Ledger.Coverage"/>.</param>
/// <param name="Missing">The fewest <see cref="Ledger.MissingSamples"/>; <see cref="long.MaxValue"/> if no peer has told them.</param>
/// <param name="IsDone">Whether a model needs no more training, and is at least as complete as this worker's.</param>
internal readonly record struct BestCoverage(double Coverage, long Missing, bool IsDone);
