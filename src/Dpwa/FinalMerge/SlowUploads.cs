using Dpwa.Membership;

namespace Dpwa.FinalMerge;

/// <summary>Estimates what sparse gossip has discarded of a worker's updates, because its upload was far slower than its peers'.</summary>
/// <remarks>
/// The more its peers publish, the faster the pull shrinks a worker's residual, and the more the worker may publish, the more it saves
/// from that. So only the ratio of the two counts. A link that is slow for all workers favors nobody, and has a warning of its own.
/// </remarks>
internal static class SlowUploads
{
    /// <summary>The largest updates go first, so a share of the traffic carries this multiple of that share of the updates.</summary>
    private const double WorthOfLargest = 1.5;

    /// <summary>Any link is full for a few steps, as while its speed is first measured. The residual keeps their updates.</summary>
    private const int MinFullSteps = 20;

    /// <summary>Returns the number of steps that the discarded updates amount to.</summary>
    public static long LostSteps(WorkerEntry worker, IEnumerable<WorkerEntry> all)
    {
        double fullSeconds = worker.Upload.FullSteps * SecondsPerStep(worker);
        WorkerEntry[] peers = [.. all.Where(peer => peer.Id != worker.Id && peer.Upload.Steps > 0 && SecondsPerStep(peer) > 0)];
        if (worker.Upload.FullSteps < MinFullSteps || fullSeconds <= 0 || peers is [])
            return 0;

        // The peers pull whether or not this worker takes a step, so the rates are per second.
        double rateOfPeers = peers.Sum(peer => (double)peer.Upload.Bytes) / peers.Sum(peer => peer.Upload.Steps * SecondsPerStep(peer));
        double worth = WorthOfLargest * worker.Upload.FullBudget / fullSeconds;
        return worth >= rateOfPeers ? 0 : (long)(worker.Upload.FullSteps * (1 - worth / rateOfPeers));
    }

    private static double SecondsPerStep(WorkerEntry worker) =>
        worker.Time.Steps == 0 ? 0 : worker.Time.Computation.TotalSeconds / worker.Time.Steps;
}
