using Microsoft.Extensions.Logging;

namespace Dpwa.Monitoring;

/// <summary>All log messages of the library. Each has a unique event ID.</summary>
internal static partial class LogMessages
{
    [LoggerMessage(1, LogLevel.Information, "{Worker} listens on {EndPoint}")]
    public static partial void Listening(this ILogger logger, string worker, string endPoint);

    [LoggerMessage(2, LogLevel.Information, "{Worker} has shut down")]
    public static partial void Closed(this ILogger logger, string worker);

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

    [LoggerMessage(18, LogLevel.Warning, "two processes use the name {Worker}: stop one of them, or start it with another name")]
    public static partial void TwoProcesses(this ILogger logger, string worker);

    [LoggerMessage(
        20,
        LogLevel.Warning,
        "the parameters contain a NaN or an infinity, so this step publishes nothing; peers continue to average with the last finite ones")]
    public static partial void NotPublishedNotFinite(this ILogger logger);

    [LoggerMessage(22, LogLevel.Warning, "starts from its own parameters: {Why}")]
    public static partial void NotBootstrapped(this ILogger logger, string why);

    [LoggerMessage(
        23, LogLevel.Warning, "the parameters contain a NaN or an infinity: {Remedy}. This is logged only once; the status counts it")]
    public static partial void ModelNotFinite(this ILogger logger, string remedy);

    [LoggerMessage(
        31,
        LogLevel.Warning,
        "the last {Count} steps were all lost, because the parameters contained a NaN or an infinity after each of them: lower the "
            + "learning rate, or create a new optimizer if its state is not finite. If you clamp or normalize weights, do that after "
            + "UpdateWait, because averaging can move them past such a constraint")]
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

    [LoggerMessage(26, LogLevel.Information, "{Description}")]
    public static partial void Identified(this ILogger logger, string description);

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
        "each worker keeps its own values of these buffers, because only running means and variances are averaged: {Names}. To average "
            + "one that learns, such as a codebook, name it in 'include': [\"*\", \"{Example}\"]")]
    public static partial void OwnBuffers(this ILogger logger, string names, string example);

    [LoggerMessage(
        60,
        LogLevel.Warning,
        "cannot use the state of the optimizer {Names}, so it is neither averaged nor restored after a NaN. Create a new optimizer when "
            + "UpdateResult.ModelWasReplaced is true. If the state has a copy of the weights, as in schedule-free optimizers, that undoes "
            + "the averaging little by little: with non-IID data, use a standard one such as SGD or AdamW")]
    public static partial void UnknownOptimizer(this ILogger logger, string names);

    [LoggerMessage(
        61,
        LogLevel.Warning,
        "the optimizer trains other tensors instead of these parameters: {Names}. If they are copies (master weights), each step "
            + "overwrites the average. Create the optimizer from the parameters of the finished model, or give the adapter a module that "
            + "holds the copies")]
    public static partial void OptimizerTrainsCopies(this ILogger logger, string names);

    [LoggerMessage(
        62,
        LogLevel.Warning,
        "the optimizer's state is no longer averaged or restored after a NaN, because the model has replaced its parameters: {Names}. "
            + "Move or convert the model before you create the optimizer and the adapter")]
    public static partial void OptimizerIsStale(this ILogger logger, string names);

    [LoggerMessage(
        63,
        LogLevel.Warning,
        "these parameters are frozen and therefore not averaged, but they change: {Names}. If all workers should have the same, as with "
            + "a moving average of the weights, create the adapter with FrozenParameters.Include; otherwise, exclude them")]
    public static partial void FrozenParametersChange(this ILogger logger, string names);

    [LoggerMessage(
        38, LogLevel.Warning, "the final merge is the mean of {Count} of {Workers} workers: the others were not found by {Source}")]
    public static partial void MergeWithoutUnknown(this ILogger logger, int count, int workers, string source);

    [LoggerMessage(
        44,
        LogLevel.Warning,
        "{Tensor} contains infinities, which stay as they are and are not averaged. If other workers have numbers there, theirs become "
            + "wrong")]
    public static partial void HasInfinities(this ILogger logger, string tensor);

    [LoggerMessage(
        45,
        LogLevel.Warning,
        "the workers' data are non-IID, and this model has BatchNorm, which then learns badly in any distributed training: each worker "
            + "normalizes with its own data only. Use GroupNorm or LayerNorm instead")]
    public static partial void BatchNormWithOwnData(this ILogger logger);

    [LoggerMessage(49, LogLevel.Information, "{Peer} may not have started yet: {Text}")]
    public static partial void PeerHasNotStarted(this ILogger logger, string peer, string text);

    [LoggerMessage(41, LogLevel.Warning, "keeps its own model and is left out of the final merge: {Problem}")]
    public static partial void KeepsOwnModel(this ILogger logger, string problem);

    [LoggerMessage(30, LogLevel.Warning, "{Description}")]
    public static partial void TrainsAlone(this ILogger logger, string description);

    [LoggerMessage(29, LogLevel.Warning, "Cannot find other workers by {Source}: {Why}")]
    public static partial void DiscoveryFailed(this ILogger logger, string source, string why);

    [LoggerMessage(90, LogLevel.Error, "an internal error ended a connection; please report it")]
    public static partial void InternalError(this ILogger logger, Exception exception);

    [LoggerMessage(46, LogLevel.Information, "{Change} {What} ('policies: {{{Key}: off}}' prevents it)")]
    public static partial void Switched(this ILogger logger, string change, string what, string key);

    [LoggerMessage(47, LogLevel.Information, "asks for {Codec} from now on ('codec' sets that)")]
    public static partial void CodecChanged(this ILogger logger, string codec);

    [LoggerMessage(48, LogLevel.Information, "exchanges {What} ('policies: fragments' sets that)")]
    public static partial void FragmentsChanged(this ILogger logger, string what);

    // From 100: decisions about the model, which Python shows even if the program has not configured logging.

    [LoggerMessage(
        100,
        LogLevel.Warning,
        "{Why}, so it is rejected until it is back. If that happens again, check its data and its learning rate")]
    public static partial void PeerRejected(this ILogger logger, string why);

    [LoggerMessage(101, LogLevel.Information, "accepts the model of {Peer} again")]
    public static partial void PeerAccepted(this ILogger logger, string peer);

    [LoggerMessage(102, LogLevel.Information, "continues from the model of {Peer}, which has trained {Steps:0} steps")]
    public static partial void TookOver(this ILogger logger, string peer, double steps);

    [LoggerMessage(
        103,
        LogLevel.Warning,
        "the model of {Worker} is replaced with that of {Peer}, because they were trained apart and that one contains more work: "
            + "{PeerWork:0} steps of all its workers, against {Work:0}. To average them instead, set 'bootstrap: none'")]
    public static partial void WorkDiscarded(this ILogger logger, string worker, double work, string peer, double peerWork);

    [LoggerMessage(
        104,
        LogLevel.Warning,
        "the model of {Worker} is replaced with that of {Peer}, which has trained {Steps:0} steps and started from different "
            + "weights. If only {Worker} has loaded pretrained weights, they are lost: load them in every worker")]
    public static partial void InitialWeightsDiscarded(this ILogger logger, string worker, string peer, double steps);

    [LoggerMessage(
        105,
        LogLevel.Warning,
        "this worker and {Peer} started from different weights, which are now averaged. Unlike DistributedDataParallel, Dpwa does "
            + "not copy those of the first worker: use the same seed, or load the same weights, in every worker")]
    public static partial void DifferentInitialWeights(this ILogger logger, string peer);

    [LoggerMessage(
        106,
        LogLevel.Warning,
        "rejoins the training that this process has left, and continues from the model of {Peer} ({Steps:0} steps). To begin a "
            + "new training instead, as in a sweep, end each one with FinalMerge, or give each its own 'cluster'")]
    public static partial void Rejoined(this ILogger logger, string peer, double steps);

    [LoggerMessage(107, LogLevel.Information, "{Finding}")]
    public static partial void DataDistribution(this ILogger logger, string finding);

    [LoggerMessage(108, LogLevel.Information, "{Change} {What} ('policies: {{{Key}: off}}' prevents it)")]
    public static partial void SwitchedForModel(this ILogger logger, string change, string what, string key);

    [LoggerMessage(109, LogLevel.Information, "has loaded weights, and averages only with peers that have loaded too for {Steps} steps")]
    public static partial void Isolated(this ILogger logger, int steps);

    [LoggerMessage(
        110,
        LogLevel.Warning,
        "{Peer} has not loaded weights as this worker has, and the two are now averaged. To roll back, load the checkpoint in "
            + "every worker")]
    public static partial void LoadedAlone(this ILogger logger, string peer);

    [LoggerMessage(
        111,
        LogLevel.Warning,
        "each step undoes the averaging, so the workers do not learn from each other. Does the optimizer keep a copy of the "
            + "weights, and overwrite the model with it? Then average that copy instead of the model")]
    public static partial void AveragingIsUndone(this ILogger logger);

    [LoggerMessage(
        112,
        LogLevel.Warning,
        "the final merge rejects the model of {Workers}: it is an outlier, {HowFar} further away than usual")]
    public static partial void MergeRejects(this ILogger logger, string workers, string howFar);

    [LoggerMessage(
        113,
        LogLevel.Warning,
        "the final merge replaces the model of {Worker} with that of {Workers}: it is an outlier, {HowFar} further away than "
            + "usual")]
    public static partial void MergeReplacesOutlier(this ILogger logger, string worker, string workers, string howFar);

    [LoggerMessage(
        115,
        LogLevel.Warning,
        "peers have rejected this worker's model {Count} times in a row, so its steps are lost: its training has diverged and does not "
            + "recover. Restart this worker, which then continues from the model of a peer")]
    public static partial void OwnModelIsRejected(this ILogger logger, int count);

    [LoggerMessage(
        116,
        LogLevel.Warning,
        "the model of {Peer} stays {HowFar} further away than usual, so that is taken as normal, and it is averaged again. If its training "
            + "diverges, stop it now")]
    public static partial void OutlierTolerated(this ILogger logger, string peer, string howFar);

    [LoggerMessage(
        117,
        LogLevel.Warning,
        "the final merge averages weights that {Workers} has loaded with those of workers that have not loaded. To end with a checkpoint, "
            + "load it in every worker, or after FinalMerge")]
    public static partial void MergeMixesLoaded(this ILogger logger, string workers);

    [LoggerMessage(
        118, LogLevel.Information, "fetches the model of {Peer} {Purpose}: {Percent:0} % of {Megabytes:0.#} MB, about {Seconds:0} s left")]
    public static partial void Downloading(
        this ILogger logger, string peer, string purpose, double percent, double megabytes, double seconds);

    [LoggerMessage(
        143,
        LogLevel.Information,
        "the link is slow, so the final merge sends differences, and rounds the mean far below the distance between the workers "
            + "('codec: float32' prevents it)")]
    public static partial void MeanIsRounded(this ILogger logger);

    [LoggerMessage(119, LogLevel.Warning, "the whole model is averaged only once in {Steps:0} steps, because {Reason}. {Advice}")]
    public static partial void AveragingIsTooRare(this ILogger logger, double steps, string reason, string advice);

    [LoggerMessage(
        122,
        LogLevel.Warning,
        "this worker was done at step {Step:0}, and waited while slower ones trained on to {End:0}. That takes longer, and with non-IID "
            + "data the model forgets what only this worker has seen. Let the workers end together: loop over Steps or Batches (in "
            + "Python: steps, batches or join)")]
    public static partial void EndedApart(this ILogger logger, double step, double end);

    [LoggerMessage(
        123,
        LogLevel.Warning,
        "{Path} may be the model of workers that have ended without this one, so it is kept, and this worker saves to {Beside}")]
    public static partial void SavesBeside(this ILogger logger, string path, string beside);

    [LoggerMessage(124, LogLevel.Information, "starts from the weights of {Peer}, because its own initial weights differ")]
    public static partial void StartsFromPeer(this ILogger logger, string peer);

    [LoggerMessage(120, LogLevel.Information, "{Worker} is still training, so the final merge waits {HowLong}")]
    public static partial void MergeWaits(this ILogger logger, string worker, string howLong);

    [LoggerMessage(121, LogLevel.Information, "{Worker} has stopped the run: {Reason}")]
    public static partial void RunWasStopped(this ILogger logger, string worker, string reason);

    [LoggerMessage(
        129,
        LogLevel.Warning,
        "Cannot copy the model of {Peer}, which is ahead: {Why}. This worker trains on, and tries again later")]
    public static partial void StateTransferFailed(this ILogger logger, string peer, string why);

    [LoggerMessage(
        131,
        LogLevel.Information,
        "The weights of {Worker} were stale, {Steps:0} steps of all workers behind, so they are replaced with those of {Peer}. To "
        + "average them instead, set 'bootstrap: none'")]
    public static partial void WeightsWereStale(this ILogger logger, string worker, string peer, double steps);

    [LoggerMessage(132, LogLevel.Warning, "{Difference}. Until then, the two train apart and do not wait for each other")]
    public static partial void PeerIsInOtherRun(this ILogger logger, string difference);

    [LoggerMessage(
        133,
        LogLevel.Warning,
        "This worker cannot reach any of its peers, so it trains on alone until one answers. If they have already finished the run,"
        + " stop this worker")]
    public static partial void TrainsOnAlone(this ILogger logger);

    [LoggerMessage(
        134,
        LogLevel.Warning,
        "The run ended while this worker was away, and {Saver} has saved its model, so there is nothing left to train. To train "
        + "anyway, start this worker again")]
    public static partial void RunHasEnded(this ILogger logger, string saver);

    [LoggerMessage(135, LogLevel.Information, "{Summary}")]
    public static partial void RunEnded(this ILogger logger, string summary);

    [LoggerMessage(136, LogLevel.Warning, "{Summary}")]
    public static partial void RunEndedShort(this ILogger logger, string summary);

    [LoggerMessage(137, LogLevel.Information, "Saving the final model to {Path}")]
    public static partial void SavesTo(this ILogger logger, string path);

    [LoggerMessage(138, LogLevel.Information, "{Worker} has saved the final model to {Path}")]
    public static partial void SavedByPeer(this ILogger logger, string worker, string path);

    [LoggerMessage(139, LogLevel.Warning, "The worker that should save the final model has not done so, so this one saves it")]
    public static partial void StepsInAsSaver(this ILogger logger);

    [LoggerMessage(
        140,
        LogLevel.Warning,
        "{Worker} has not confirmed within {Minutes} minutes that it has saved the final model. It confirms when it closes its "
        + "connection")]
    public static partial void SaverIsLate(this ILogger logger, string worker, double minutes);

    [LoggerMessage(
        141,
        LogLevel.Warning,
        "Cannot download the final model from the workers that have it, so this worker ends with another one")]
    public static partial void SealNotDelivered(this ILogger logger);

    [LoggerMessage(
        142,
        LogLevel.Warning,
        "This loop has no steps, because the model already contains its whole plan. Steps and epochs count from the start of the "
        + "training: pass the total number, and use one loop for all epochs")]
    public static partial void LoopIsEmpty(this ILogger logger);

    [LoggerMessage(
        144,
        LogLevel.Warning,
        "This worker trains on the same batches as {Peer}, so the two learn no more than one. Divide the data by the rank and the world "
        + "size of dpwa.init(), or pass the loader to Dpwa with divide_data=True")]
    public static partial void TrainsOnSameBatches(this ILogger logger, string peer);

    [LoggerMessage(
        145,
        LogLevel.Warning,
        "The loader of {Peer} has other samples than this worker's, or another order, so dividing them leaves some unread. If the "
        + "program divides its data itself, pass divide_data=False. Otherwise, create the same data set in all workers")]
    public static partial void DividesOtherData(this ILogger logger, string peer);
}
