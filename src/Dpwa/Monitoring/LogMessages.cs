using Microsoft.Extensions.Logging;

namespace Dpwa.Monitoring;

/// <summary>All log messages of the library. Each has a unique event id.</summary>
internal static partial class LogMessages
{
    [LoggerMessage(1, LogLevel.Information, "{Node} listens on {EndPoint}")]
    public static partial void Listening(this ILogger logger, string node, string endPoint);

    [LoggerMessage(2, LogLevel.Information, "{Node} has shut down")]
    public static partial void Closed(this ILogger logger, string node);

    [LoggerMessage(3, LogLevel.Warning, "shared memory is not available ({Why}); workers on this host exchange over TCP instead")]
    public static partial void NotShared(this ILogger logger, string why);

    [LoggerMessage(
        4,
        LogLevel.Warning,
        "{EndPoint} is open to other machines, and anyone who can reach it can read the parameters and join the cluster: set 'cluster_key' "
            + "or 'tls' in the configuration, or listen in a trusted network only")]
    public static partial void OpenToAll(this ILogger logger, string endPoint);

    [LoggerMessage(5, LogLevel.Warning, "{Why}. Trying again for {Seconds} s")]
    public static partial void WaitingForOwnName(this ILogger logger, string why, double seconds);

    [LoggerMessage(10, LogLevel.Warning, "{Peer} failed ({Kind}): {Text}")]
    public static partial void PeerFailed(this ILogger logger, string peer, FailureKind kind, string text);

    [LoggerMessage(40, LogLevel.Information, "no exchange with {Peer} ({Kind}): {Text}")]
    public static partial void PeerNotAvailable(this ILogger logger, string peer, FailureKind kind, string text);

    [LoggerMessage(11, LogLevel.Information, "{Peer} has recovered")]
    public static partial void PeerRecovered(this ILogger logger, string peer);

    [LoggerMessage(12, LogLevel.Information, "{Peer} has shut down")]
    public static partial void PeerLeft(this ILogger logger, string peer);

    [LoggerMessage(
        13, LogLevel.Warning, "a connection of {Client} was rejected ({Kind}): {Text}; further ones of this kind are not logged")]
    public static partial void ClientRejected(this ILogger logger, string client, FailureKind kind, string text);

    [LoggerMessage(14, LogLevel.Warning, "{Text}; this is logged only once")]
    public static partial void FactorFailed(this ILogger logger, string text);

    [LoggerMessage(15, LogLevel.Information, "an exchange with {Peer} may have been applied by one side only: {Text}")]
    public static partial void OneSidedSwap(this ILogger logger, string peer, string text);

    [LoggerMessage(16, LogLevel.Warning, "{Text}; this is logged only once")]
    public static partial void PeerTooFar(this ILogger logger, string text);

    [LoggerMessage(18, LogLevel.Warning, "two processes use the name {Worker}: stop one of them, or start it with another name")]
    public static partial void TwoProcesses(this ILogger logger, string worker);

    [LoggerMessage(
        20,
        LogLevel.Warning,
        "the parameters contain a NaN or an infinity, so this step publishes nothing; peers continue to average with the last finite ones")]
    public static partial void NotPublishedNotFinite(this ILogger logger);

    [LoggerMessage(
        21, LogLevel.Information, "starts from the model of {Peer}, which has trained {Round} steps ({Bytes} bytes, clock {Clock:0.#})")]
    public static partial void Bootstrapped(this ILogger logger, string peer, long round, long bytes, double clock);

    [LoggerMessage(39, LogLevel.Information, "continues from the model of {Peer}, which is {Steps:0} steps ahead")]
    public static partial void TookOver(this ILogger logger, string peer, double steps);

    [LoggerMessage(22, LogLevel.Warning, "starts from its own parameters: {Why}")]
    public static partial void NotBootstrapped(this ILogger logger, string why);

    [LoggerMessage(
        23, LogLevel.Warning, "the parameters contain a NaN or an infinity: {Remedy}. This is logged only once; the status counts it")]
    public static partial void ModelNotFinite(this ILogger logger, string remedy);

    [LoggerMessage(
        31,
        LogLevel.Warning,
        "the last {Count} steps were all lost, because the parameters contained a NaN or an infinity after each of them: create a new "
            + "optimizer, because the momentum of this one is not finite, or lower the learning rate")]
    public static partial void StepsAreLost(this ILogger logger, int count);

    [LoggerMessage(
        32,
        LogLevel.Warning,
        "{Megabytes:0} MB of the exchanged parameters have not changed in {Steps} steps, such as {Tensor}: if you do not train them, "
            + "freeze them before you create the adapter, or exclude them")]
    public static partial void ParametersNeverChange(this ILogger logger, double megabytes, int steps, string tensor);

    [LoggerMessage(
        24,
        LogLevel.Warning,
        "UpdateSend was called {Count} times without UpdateWait, so nothing is averaged: call UpdateWait after each batch")]
    public static partial void UpdateWaitMissing(this ILogger logger, int count);

    [LoggerMessage(
        25,
        LogLevel.Warning,
        "the model of {Peer} is far from this worker's: did they start from different weights? Call torch.random.manual_seed with the same "
            + "number in every worker before you create the model")]
    public static partial void ModelsFarApart(this ILogger logger, string peer);

    [LoggerMessage(26, LogLevel.Information, "{Description}")]
    public static partial void FoundPlace(this ILogger logger, string description);

    [LoggerMessage(
        27,
        LogLevel.Warning,
        "trained but not averaged, because they were frozen when the adapter was created: {Names}. Create the adapter with "
            + "FrozenParameters.Include")]
    public static partial void UnfrozenParameters(this ILogger logger, string names);

    [LoggerMessage(
        33,
        LogLevel.Warning,
        "not averaged, because the model has changed since the adapter was created: {Names}. Create the adapter when the model is complete"
    )]
    public static partial void ModelHasChanged(this ILogger logger, string names);

    [LoggerMessage(
        34,
        LogLevel.Warning,
        "each worker keeps its own values of these buffers, because only running means and variances are averaged: {Names}")]
    public static partial void OwnBuffers(this ILogger logger, string names);

    [LoggerMessage(
        38, LogLevel.Warning, "the final merge is the mean of {Count} of {Workers} workers: the others were not found by {Place}")]
    public static partial void MergeWithoutUnknown(this ILogger logger, int count, int workers, string place);

    [LoggerMessage(
        28,
        LogLevel.Warning,
        "the final merge is the mean of {Workers}, without {Missing}: they have not started yet, have shut down, are unreachable or are "
            + "still training. If they are still training, pass a longer 'wait' to FinalMerge in every worker")]
    public static partial void MergeIsPartial(this ILogger logger, string workers, string missing);

    [LoggerMessage(
        44,
        LogLevel.Warning,
        "{Tensor} contains infinities, which stay as they are and are not averaged. If other workers have numbers there, theirs become "
            + "wrong")]
    public static partial void HasInfinities(this ILogger logger, string tensor);

    [LoggerMessage(
        45,
        LogLevel.Warning,
        "the workers' data differ, and this model has BatchNorm, which then learns badly in any distributed training: each worker "
            + "normalizes with its own data only. Use GroupNorm or LayerNorm instead")]
    public static partial void BatchNormWithOwnData(this ILogger logger);

    [LoggerMessage(
        42,
        LogLevel.Information,
        "{Peer} trains an earlier or a later model of its program. They exchange once both train the same one. If that never happens, "
            + "restart both")]
    public static partial void OtherTraining(this ILogger logger, string peer);

    [LoggerMessage(43, LogLevel.Information, "the final merge waits for {Worker}, which is still training, for up to {Seconds} s")]
    public static partial void MergeWaits(this ILogger logger, string worker, double seconds);

    [LoggerMessage(41, LogLevel.Warning, "keeps its own model and is left out of the final merge: {Problem}")]
    public static partial void KeepsOwnModel(this ILogger logger, string problem);

    [LoggerMessage(30, LogLevel.Warning, "{Description}")]
    public static partial void TrainsAlone(this ILogger logger, string description);

    [LoggerMessage(29, LogLevel.Warning, "Cannot find other workers by {Place}: {Why}")]
    public static partial void MembersNotFound(this ILogger logger, string place, string why);

    [LoggerMessage(90, LogLevel.Error, "an internal error ended a connection; please report it")]
    public static partial void InternalError(this ILogger logger, Exception exception);
}
