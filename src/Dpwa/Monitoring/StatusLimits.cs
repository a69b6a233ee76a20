using Dpwa.Tensors;

namespace Dpwa.Monitoring;

/// <summary>Bounds for the status of another worker, which is untrusted input that gets summed, plotted and stored.</summary>
internal static class StatusLimits
{
    private const long MaxCounted = 1L << 53;
    private const int MaxOutcomes = 64;

    /// <summary>
    /// Whether the lists are short enough, the numbers finite and the counts, alone and summed over all peers, from 0
    /// to 2^53, the limit of exact integers in a double.
    /// </summary>
    public static bool Admit(WorkerStatus status) =>
        HasShortLists(status) && HasFiniteNumbers(status) && HasValidCounts(status) && HasValidTimes(status);

    private static bool HasShortLists(WorkerStatus status) => status is
    {
        Peers.Count: <= WorkerStatus.MaxPeers,
        DuplicateNames.Count: <= WorkerStatus.MaxPeers,
        Decisions.RejectedPeers.Count: <= WorkerStatus.MaxPeers,
        Exchanges.Count: <= StepHistory.Kept,
        Sketch.Count: <= ParameterSketch.Length,
        Outcomes.Count: <= MaxOutcomes,
    };

    private static bool HasFiniteNumbers(WorkerStatus s) =>
        AreFinite(s.Decisions.DiscardedSteps, s.Decisions.StepsPerVisit, s.Decisions.SendRate, s.Decisions.MissedShare)
        && AreFinite(s.Clock, s.Loss, s.RunLoss, s.BlockedSeconds, s.LrFactor)
        && s.Sketch.All(float.IsFinite)
        && s.Peers.All(peer => AreFinite(peer.Score, peer.Throughput))
        && s.Exchanges.All(exchange => AreFinite(exchange.Factor, exchange.Waited));

    private static bool HasValidCounts(WorkerStatus s) =>
        AreCounts(s.Step, s.PublishedStep, s.Decisions.StateTransferStep, s.Samples, s.RunSamples, s.RunWorkers)
        && AreCounts(s.ModelReplacements, s.Elements, s.SnapshotBytes, s.BytesSent)
        && AreCounts(s.RunStep?.Number, s.RunStep?.Total, s.Evaluation?.Step)
        && s.Outcomes.All(IsCount)
        && s.Peers.All(p => AreCounts(p.BytesReceived, p.BytesSent, p.Exchanges, p.Failures, p.FailuresInARow, p.BadPayloads))
        && s.Peers.Sum(p => (double)p.BytesReceived + p.BytesSent + p.Exchanges + p.Failures) <= MaxCounted
        && s.Exchanges.All(exchange => AreCounts(exchange.Number, exchange.Step, exchange.Bytes));

    private static bool HasValidTimes(WorkerStatus status) =>
        status.BlockedSeconds >= 0
        && status.Progress is null or (>= 0 and <= 1)
        && status.SecondsLeft is null or (>= 0 and <= MaxCounted);

    private static bool AreFinite(params double?[] values) => values.OfType<double>().All(double.IsFinite);

    private static bool AreCounts(params long?[] values) => values.OfType<long>().All(IsCount);

    private static bool IsCount(long value) => value is >= 0 and <= MaxCounted;
}
