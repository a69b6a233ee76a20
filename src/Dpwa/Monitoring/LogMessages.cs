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
        "the workers' data are non-IID, and this model has BatchNorm, which then learns badly in any distributed training: each worker "
            + "normalizes with its own data only. Use GroupNorm or LayerNorm instead")]
    public static partial void BatchNormWithOwnData(this ILogger logger);

    [LoggerMessage(
        42,
        LogLevel.Warning,
        "{Peer} trains an earlier or a later model of its program. They exchange once both train the same one. If that never happens, "
            + "restart both")]
    public static partial void OtherTraining(this ILogger logger, string peer);

    [LoggerMessage(49, LogLevel.Information, "{Peer} may not have started yet: {Text}")]
    public static partial void PeerHasNotStarted(this ILogger logger, string peer, string text);

    [LoggerMessage(
        50,
        LogLevel.Warning,
        "this loop has no steps, because the clock has already reached {Goal}. Steps and epochs count from the start of the training: "
            + "pass the total number, and use one loop for all epochs")]
    public static partial void LoopIsEmpty(this ILogger logger, long goal);

    [LoggerMessage(41, LogLevel.Warning, "keeps its own model and is left out of the final merge: {Problem}")]
    public static partial void KeepsOwnModel(this ILogger logger, string problem);

    [LoggerMessage(
        51,
        LogLevel.Warning,
        "the final merge goes on without {Peer}, which answers but does not do its part. Check that it runs the same "
            + "version of Dpwa, and set 'cluster_key' if strangers can reach the workers")]
    public static partial void MergeGivesUp(this ILogger logger, string peer);

    [LoggerMessage(52, LogLevel.Warning, "the final merge has waited less than this worker wanted, because {Peer} reports a shorter wait")]
    public static partial void MergeWaitShortened(this ILogger logger, string peer);

    [LoggerMessage(53, LogLevel.Information, "{Worker} saves the merged model, on its machine")]
    public static partial void OtherSaves(this ILogger logger, string worker);

    [LoggerMessage(30, LogLevel.Warning, "{Description}")]
    public static partial void TrainsAlone(this ILogger logger, string description);

    [LoggerMessage(29, LogLevel.Warning, "Cannot find other workers by {Place}: {Why}")]
    public static partial void MembersNotFound(this ILogger logger, string place, string why);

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
        114,
        LogLevel.Warning,
        "the final merge leaves out {Workers} as an outlier. To merge all models, set 'policies: {{outlier_filter: off}}'")]
    public static partial void MergeWithoutOutliers(this ILogger logger, string workers);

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

    [LoggerMessage(119, LogLevel.Warning, "the whole model is averaged only once in {Steps:0} steps, because {Reason}. {Advice}")]
    public static partial void AveragingIsTooRare(this ILogger logger, double steps, string reason, string advice);

    [LoggerMessage(120, LogLevel.Information, "the final merge waits for {Worker}, which {Why}, for up to {Seconds} s")]
    public static partial void MergeWaits(this ILogger logger, string worker, string why, double seconds);

    [LoggerMessage(121, LogLevel.Information, "the training ends: a worker is done or has stopped it for all, as {Peer} reports")]
    public static partial void TrainingEnds(this ILogger logger, string peer);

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

    [LoggerMessage(
        125,
        LogLevel.Information,
        "the requests of {Peer} take much of this worker's time, so other peers no longer wait for them ('policies: {{stall_protection: "
            + "off}}' prevents it)")]
    public static partial void PeerAsksSlowly(this ILogger logger, string peer);

    [LoggerMessage(
        126,
        LogLevel.Warning,
        "{Peer} keeps starting transfers that it does not complete; other peers do not wait for them. Check that worker and its network. "
            + "If both are well, somebody else uses its name: set 'cluster_key'")]
    public static partial void PeerStalls(this ILogger logger, string peer);

    [LoggerMessage(
        127,
        LogLevel.Warning,
        "{Peer} claims the clock {PeerClock:G6} and the work {PeerWork:G6}, which it cannot have reached while this worker got to "
            + "{Clock:0}, so both are ignored. Check that worker. To believe it, set 'policies: {{outlier_filter: off}}'")]
    public static partial void ClockIsImplausible(this ILogger logger, string peer, double peerClock, double peerWork, double clock);

    [LoggerMessage(
        128,
        LogLevel.Warning,
        "the clock of {Peer} is {PeerClock:G6}, far from this worker's {Clock:0}. Averaging them moves the schedule and the end of the "
            + "training. Unless a worker was paused or cut off, check {Peer}")]
    public static partial void ClockIsDistant(this ILogger logger, string peer, double peerClock, double clock);

    [LoggerMessage(
        129,
        LogLevel.Warning,
        "{Peer} has announced a model with more work, but has not delivered it: {Why}. This worker trains on, and tries again later")]
    public static partial void TakeoverFailed(this ILogger logger, string peer, string why);

    [LoggerMessage(
        130,
        LogLevel.Warning,
        "{Peer} has led this worker into a later training of the program than its other peers are in, so it leaves that again. Restart "
            + "{Peer}")]
    public static partial void FalseTraining(this ILogger logger, string peer);
}
