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
    public static bool Admit(WorkerStatus s) =>
        s.Peers.Count <= WorkerStatus.MaxPeers
        && s.DuplicateNames.Count <= WorkerStatus.MaxPeers
        && s.Decisions.RejectedPeers.Count <= WorkerStatus.MaxPeers
        && AreFinite(s.Decisions.DiscardedSteps, s.Decisions.StepsPerVisit, s.Decisions.SendRate, s.Decisions.MissedShare)
        && IsCount(s.Decisions.StateTransferStep)
        && s.Exchanges.Count <= StepHistory.Kept
        && s.Sketch.Count <= ParameterSketch.Length
        && s.Outcomes.Count <= MaxOutcomes
        && AreFinite(s.Clock, s.Loss, s.RunLoss, s.BlockedSeconds, s.LrFactor)
        && AreCounts(s.Step, s.Samples, s.RunSamples, s.ModelReplacements, s.Elements, s.SnapshotBytes, s.BytesSent, s.PublishedStep)
        && s.BlockedSeconds >= 0
        && s.Progress is null or (>= 0 and <= 1)
        && s.SecondsLeft is null or (>= 0 and <= MaxCounted)
        && s.Sketch.All(float.IsFinite)
        && s.Outcomes.All(IsCount)
        && s.Peers.All(p =>
            AreFinite(p.Score, p.Throughput)
            && AreCounts(p.BytesReceived, p.BytesSent, p.Exchanges, p.Failures, p.FailuresInARow, p.BadPayloads))
        && s.Peers.Sum(p => (double)p.BytesReceived + p.BytesSent + p.Exchanges + p.Failures) <= MaxCounted
        && s.Exchanges.All(e => AreFinite(e.Factor, e.Waited) && AreCounts(e.Number, e.Step, e.Bytes));

    private static bool AreFinite(params double?[] values) => values.OfType<double>().All(double.IsFinite);

    private static bool AreCounts(params long?[] values) => values.OfType<long>().All(IsCount);

    private static bool IsCount(long value) => value is >= 0 and <= MaxCounted;
}
