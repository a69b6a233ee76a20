using Microsoft.Extensions.Logging;

namespace Dpwa.Monitoring;

/// <summary>All log messages of the library. Each has a unique event ID.</summary>
/// <remarks>
/// The level alone decides what users see. <c>Information</c> and above is shown by default, so a healthy run must not log such a
/// message, except for its plan and its summary. <c>Debug</c> reaches only the launcher's logs and <c>--verbose</c>.
/// For a new message, add one to the highest ID. The messages are not sorted, and a long attribute has its ID on the next line, so
/// list the IDs with <c>grep -oP '^ +(\[LoggerMessage\()?\K\d+' LogMessages.cs | sort -n</c>. A test rejects duplicates.
/// </remarks>
internal static partial class LogMessages
{
    [LoggerMessage(1, LogLevel.Debug, "{Worker} is listening on {EndPoint}.")]
    public static partial void Listening(this ILogger logger, string worker, string endPoint);

    [LoggerMessage(2, LogLevel.Debug, "{Worker} has shut down.")]
    public static partial void Closed(this ILogger logger, string worker);

    [LoggerMessage(3, LogLevel.Warning, "Shared memory is not available ({Why}), so this worker uses TCP for peers on the same machine.")]
    public static partial void NotShared(this ILogger logger, string why);

    [LoggerMessage(5, LogLevel.Warning, "This worker cannot listen yet and will retry for {Seconds} s: {Why}.")]
    public static partial void WaitingForOwnName(this ILogger logger, string why, double seconds);

    [LoggerMessage(10, LogLevel.Warning, "An exchange with {Peer} failed ({Kind}): {Text}.")]
    public static partial void PeerFailed(this ILogger logger, string peer, FailureKind kind, string text);

    [LoggerMessage(40, LogLevel.Debug, "This worker skipped an exchange with {Peer} ({Kind}): {Text}.")]
    public static partial void PeerNotAvailable(this ILogger logger, string peer, FailureKind kind, string text);

    [LoggerMessage(12, LogLevel.Debug, "{Peer} has shut down.")]
    public static partial void PeerLeft(this ILogger logger, string peer);

    [LoggerMessage(
        13,
        LogLevel.Warning,
        "Rejected a connection from {Client} ({Kind}): {Text}. Further rejections of this kind are not logged.")]
    public static partial void ClientRejected(this ILogger logger, string client, FailureKind kind, string text);

    [LoggerMessage(14, LogLevel.Warning, "This worker cannot average with its peers: {Text}. This is logged only once.")]
    public static partial void FactorFailed(this ILogger logger, string text);

    [LoggerMessage(15, LogLevel.Debug, "An exchange with {Peer} may have been applied by only one of the two workers: {Text}.")]
    public static partial void OneSidedSwap(this ILogger logger, string peer, string text);

    [LoggerMessage(
        18,
        LogLevel.Warning,
        "There are two processes with the worker name {Worker}. Stop one of them, or start it with a different name.")]
    public static partial void TwoProcesses(this ILogger logger, string worker);

    [LoggerMessage(
        20,
        LogLevel.Warning,
        "This worker's parameters contain a NaN or an infinity, so they are not sent to peers in this step. Peers keep averaging "
            + "with the last finite version.")]
    public static partial void NotPublishedNotFinite(this ILogger logger);

    [LoggerMessage(
        22,
        LogLevel.Warning,
        "This worker could not copy a model from a peer: {Why}. Training starts from this worker's own weights.")]
    public static partial void NotBootstrapped(this ILogger logger, string why);

    [LoggerMessage(23, LogLevel.Warning, "This worker's parameters contain a NaN or an infinity. {Remedy}. This is logged only once.")]
    public static partial void ModelNotFinite(this ILogger logger, string remedy);

    [LoggerMessage(
        31,
        LogLevel.Warning,
        "The last {Count} updates were discarded because each of them produced a NaN or an infinity. Lower the learning rate, or use a "
            + "new optimizer if its state is not finite. If you clamp or normalize weights, do so after the step, because averaging can "
            + "violate such a constraint.")]
    public static partial void StepsAreLost(this ILogger logger, int count);

    [LoggerMessage(
        24,
        LogLevel.Warning,
        "{Count} steps were started but not ended, so nothing is averaged. Call {UpdateWait} after each optimizer step.")]
    public static partial void UpdateWaitMissing(this ILogger logger, int count, string updateWait);

    [LoggerMessage(26, LogLevel.Debug, "{Description}.")]
    public static partial void Identified(this ILogger logger, string description);

    [LoggerMessage(
        27,
        LogLevel.Warning,
        "These parameters are trained but not averaged, because they were frozen when the adapter was created: {Names}. Create the adapter "
            + "with FrozenParameters.Include.")]
    public static partial void UnfrozenParameters(this ILogger logger, string names);

    [LoggerMessage(
        33,
        LogLevel.Warning,
        "These tensors are not averaged, because the model has changed since the adapter was created: {Names}. Finish building the model "
            + "before you create the adapter.")]
    public static partial void ModelHasChanged(this ILogger logger, string names);

    [LoggerMessage(
        34,
        LogLevel.Warning,
        "These buffers changed during training, but are not averaged, so each worker keeps its own values: {Names}. To average a learned "
            + "buffer such as a codebook, name it in {Include}: [\"*\", \"{Example}\"].")]
    public static partial void OwnBuffers(this ILogger logger, string names, string include, string example);

    [LoggerMessage(
        60,
        LogLevel.Warning,
        "Dpwa does not support the state of the optimizer {Names}, so that state is not repaired after a NaN. Create a "
            + "new optimizer when UpdateResult.ModelWasReplaced is true. If the optimizer keeps a copy of the weights, as schedule-free "
            + "optimizers do, it gradually undoes the averaging.")]
    public static partial void UnknownOptimizer(this ILogger logger, string names);

    [LoggerMessage(
        61,
        LogLevel.Warning,
        "The optimizer updates other tensors instead of these parameters: {Names}. If those tensors are master weights, each step "
            + "overwrites the average. Create the optimizer from the parameters of the finished model, or pass the adapter a module that "
            + "holds the master weights.")]
    public static partial void OptimizerTrainsCopies(this ILogger logger, string names);

    [LoggerMessage(
        62,
        LogLevel.Warning,
        "The optimizer's state is no longer repaired after a NaN, because these parameters were replaced in the model: "
            + "{Names}. Move or convert the model before you create the optimizer and the adapter.")]
    public static partial void OptimizerIsStale(this ILogger logger, string names);

    [LoggerMessage(
        38,
        LogLevel.Warning,
        "The final merge includes only {Count} of {Workers} workers, because the others were not found through {Source}.")]
    public static partial void MergeWithoutUnknown(this ILogger logger, int count, int workers, string source);

    [LoggerMessage(
        44,
        LogLevel.Warning,
        "Dpwa does not average the infinite values in {Tensor}. All workers must have infinities at the same positions, or their finite "
            + "values there will be corrupted.")]
    public static partial void HasInfinities(this ILogger logger, string tensor);

    [LoggerMessage(
        45,
        LogLevel.Warning,
        "This model has BatchNorm and the workers' data are non-IID. BatchNorm then trains poorly with any distributed method, because "
            + "each worker normalizes with the statistics of its own data. Use GroupNorm or LayerNorm instead.")]
    public static partial void BatchNormWithOwnData(this ILogger logger);

    [LoggerMessage(49, LogLevel.Debug, "{Peer} may not have started yet: {Text}.")]
    public static partial void PeerHasNotStarted(this ILogger logger, string peer, string text);

    [LoggerMessage(41, LogLevel.Warning, "This worker keeps its own model and is left out of the final merge, because {Problem}.")]
    public static partial void KeepsOwnModel(this ILogger logger, string problem);

    [LoggerMessage(30, LogLevel.Warning, "{Description}.")]
    public static partial void TrainsAlone(this ILogger logger, string description);

    [LoggerMessage(
        340,
        LogLevel.Warning,
        "dpwa run gave this worker GPU {Reserved}, but its command changed CUDA_VISIBLE_DEVICES to {Visible}, so workers may share a "
            + "GPU. Remove that setting from your script or its launcher, and set the variable before dpwa run instead.")]
    public static partial void SeesOtherGpus(this ILogger logger, string reserved, string visible);

    [LoggerMessage(295, LogLevel.Warning, "{Warning}")]
    public static partial void UnknownVariable(this ILogger logger, string warning);

    [LoggerMessage(29, LogLevel.Warning, "This worker cannot find its peers through {Source}: {Why}.")]
    public static partial void DiscoveryFailed(this ILogger logger, string source, string why);

    [LoggerMessage(90, LogLevel.Error, "An internal error in Dpwa closed a connection. Please report this as a bug.")]
    public static partial void InternalError(this ILogger logger, Exception exception);

    [LoggerMessage(
        46, LogLevel.Debug, "This worker {Change} {What}. To disable this feature, set 'policies: {{{Key}: off}}' in dpwa.yaml.")]
    public static partial void Switched(this ILogger logger, string change, string what, string key);

    [LoggerMessage(
        100,
        LogLevel.Warning,
        "This worker is rejecting a peer's updates: {Why}. If this happens repeatedly, check that peer's data and learning rate.")]
    public static partial void PeerRejected(this ILogger logger, string why);

    [LoggerMessage(101, LogLevel.Information, "{Peer} is no longer an outlier, so averaging with it has resumed.")]
    public static partial void PeerAccepted(this ILogger logger, string peer);

    [LoggerMessage(102, LogLevel.Debug, "This worker continues from the model of {Peer}, which contains {Steps:N0} updates.")]
    public static partial void ModelCopied(this ILogger logger, string peer, double steps);

    [LoggerMessage(
        103,
        LogLevel.Warning,
        "{Worker} is back after training apart from {Peer}, and continues from that model, which is ahead. The {Steps:N0} updates "
            + "that only its own model had are {Fate}.")]
    public static partial void StepsDiscarded(this ILogger logger, string worker, string peer, long steps, string fate);

    [LoggerMessage(210, LogLevel.Warning, "{Peer} is cut off. The training continues without it until it responds again.")]
    public static partial void PeerIsCutOff(this ILogger logger, string peer);

    [LoggerMessage(290, LogLevel.Warning, "{Peer} has exited or is lost. The training continues. To rejoin, run its command again.")]
    public static partial void PeerIsGone(this ILogger logger, string peer);

    [LoggerMessage(
        291,
        LogLevel.Warning,
        "The link is too slow for this model: this worker makes about {Steps:N0} updates in the time that it needs to upload its weights "
            + "once. The workers then learn little from each other. Use a faster link or larger batches, or train fewer weights, as with "
            + "LoRA.")]
    public static partial void LinkIsSlow(this ILogger logger, double steps);

    [LoggerMessage(
        296,
        LogLevel.Warning,
        "Packet loss on this machine's line or on a peer's slows the updates down: this worker makes about {Steps:N0} updates in the "
            + "time that it needs to send its weights once. The workers then learn little from each other. Allow the congestion control "
            + "BBR on every machine and on the relay (see 'Long and lossy lines' in the guide to networks), or use a cable "
            + "instead of Wi-Fi.")]
    public static partial void LinkIsLossy(this ILogger logger, double steps);

    [LoggerMessage(
        297,
        LogLevel.Warning,
        "The peers are too far away for such short steps: a round trip takes {Milliseconds:N0} ms, or about {Steps:N0} updates, so "
            + "theirs arrive late. More bandwidth does not help. Use larger batches or gradient accumulation, or a relay that lies "
            + "between the workers.")]
    public static partial void PeersAreFarAway(this ILogger logger, double milliseconds, double steps);

    [LoggerMessage(
        300,
        LogLevel.Warning,
        "The learning rate schedule ends at {Percent:0} % of the run. From there on, the rate stays near zero or rises again. Give the "
            + "schedule and the run the same length.")]
    public static partial void ScheduleEndsEarly(this ILogger logger, double percent);

    [LoggerMessage(292, LogLevel.Error, "{Why}")]
    public static partial void ProgramFailed(this ILogger logger, string why);

    [LoggerMessage(211, LogLevel.Information, "{Peer} is back. {Cost}")]
    public static partial void PeerReturned(this ILogger logger, string peer, string cost);

    [LoggerMessage(212, LogLevel.Information, "{Steps:N0} updates have not reached this worker, so they are repeated.")]
    public static partial void RepeatsLostSteps(this ILogger logger, double steps);

    [LoggerMessage(214, LogLevel.Debug, "This worker has missed some updates, so the final merge starts from the model of {Peer}.")]
    public static partial void MergeStartsFromPeer(this ILogger logger, string peer);

    [LoggerMessage(
        298,
        LogLevel.Information,
        "This worker missed {Percent:0.#} % of the updates earlier in the run. That is usually harmless, because later updates replace "
            + "most of them, so the final merge does not download a peer's model (policy 'keep_old_gaps').")]
    public static partial void MergeKeepsOldGaps(this ILogger logger, double percent);

    [LoggerMessage(213, LogLevel.Warning, "This worker could not pass all of its last updates on before leaving, because {Reason}.")]
    public static partial void CannotHandOver(this ILogger logger, string reason);

    [LoggerMessage(
        104,
        LogLevel.Warning,
        "The model of {Worker} is replaced with that of {Peer}, which has {Steps:N0} updates and started from different weights. If "
            + "only {Worker} loaded pretrained weights, they are now lost. Load them in every worker.")]
    public static partial void InitialWeightsDiscarded(this ILogger logger, string worker, string peer, double steps);

    [LoggerMessage(
        105,
        LogLevel.Warning,
        "This worker and {Peer} started from different weights, which are now averaged. The weights of rank 0 were not broadcast. "
            + "Use the same seed, or load the same weights, in every worker.")]
    public static partial void DifferentInitialWeights(this ILogger logger, string peer);

    [LoggerMessage(
        106,
        LogLevel.Warning,
        "This worker rejoins the run that its process left earlier, and continues from the model of {Peer}. To start a "
            + "new run instead, as in a sweep, end each run with the final merge or give each run its own 'cluster'.")]
    public static partial void Rejoined(this ILogger logger, string peer);

    [LoggerMessage(107, LogLevel.Information, "{Finding}.")]
    public static partial void DataDistribution(this ILogger logger, string finding);

    [LoggerMessage(
        109,
        LogLevel.Information,
        "This worker has loaded weights. For its next {Steps} updates, it averages only with peers that have also loaded weights.")]
    public static partial void Isolated(this ILogger logger, int steps);

    [LoggerMessage(
        110,
        LogLevel.Warning,
        "This worker loaded weights but {Peer} did not, and the two models are now being averaged. To roll back the whole run, load the "
            + "checkpoint in every worker.")]
    public static partial void LoadedAlone(this ILogger logger, string peer);

    [LoggerMessage(
        111,
        LogLevel.Warning,
        "The workers do not learn from each other, because each step undoes the averaging. If your optimizer keeps a copy of the weights "
            + "and writes it back to the model, average that copy instead of the model. If you prune or clip weights, this may affect "
            + "only those weights; use the same mask in all workers.")]
    public static partial void AveragingIsUndone(this ILogger logger);

    [LoggerMessage(
        112,
        LogLevel.Warning,
        "The final merge rejects the model of {Workers} as an outlier: it is {HowFar} further from this worker's model than usual.")]
    public static partial void MergeRejects(this ILogger logger, string workers, string howFar);

    [LoggerMessage(
        113,
        LogLevel.Warning,
        "The final merge replaces the model of {Worker}, which is an outlier, with the model of {Workers}. The two are {HowFar} "
            + "further apart than usual.")]
    public static partial void MergeReplacesOutlier(this ILogger logger, string worker, string workers, string howFar);

    [LoggerMessage(114, LogLevel.Information, "{Peer} has recovered, and this worker is averaging with it again.")]
    public static partial void PeerRecovered(this ILogger logger, string peer);

    [LoggerMessage(
        115,
        LogLevel.Warning,
        "Peers have rejected this worker's model {Count} times in a row because its training has diverged, so its steps are wasted. "
            + "Restart this worker, and it will continue from a peer's model.")]
    public static partial void OwnModelIsRejected(this ILogger logger, int count);

    [LoggerMessage(
        116,
        LogLevel.Warning,
        "{Peer}'s model is still {HowFar} further from this worker's model than usual after many rejections. Averaging with "
            + "{Peer} has resumed, with this distance as the new baseline. If {Peer} is diverging, stop that worker now.")]
    public static partial void OutlierTolerated(this ILogger logger, string peer, string howFar);

    [LoggerMessage(
        117,
        LogLevel.Warning,
        "The final merge is averaging the weights that {Workers} loaded with those of workers that did not load any. To use a "
            + "checkpoint as the final model, load it on every worker, or load it after the final merge.")]
    public static partial void MergeMixesLoaded(this ILogger logger, string workers);

    [LoggerMessage(
        118,
        LogLevel.Information,
        "This worker is downloading from {Peer} {Purpose}: {Percent:0}% of {Megabytes:0.#} MB, about {Seconds:0} s left.")]
    public static partial void Downloading(
        this ILogger logger, string peer, string purpose, double percent, double megabytes, double seconds);

    [LoggerMessage(
        122,
        LogLevel.Warning,
        "This worker finished after {Step:0} updates and waited while slower workers continued to {End:0}. This wastes time, and "
            + "with non-IID data the model loses accuracy on this worker's data. To make all workers finish together, iterate over "
            + "{Loops}.")]
    public static partial void EndedApart(this ILogger logger, double step, double end, string loops);

    [LoggerMessage(
        123,
        LogLevel.Warning,
        "This worker saves to {Beside} instead of overwriting {Path}, which may hold the final model of workers that finished without it.")]
    public static partial void SavesBeside(this ILogger logger, string path, string beside);

    [LoggerMessage(124, LogLevel.Information, "This worker starts from the weights of {Peer}, because its own initial weights differ.")]
    public static partial void StartsFromPeer(this ILogger logger, string peer);

    [LoggerMessage(120, LogLevel.Information, "{Worker} is still training, so the final merge waits {HowLong}.")]
    public static partial void MergeWaits(this ILogger logger, string worker, string howLong);

    [LoggerMessage(121, LogLevel.Debug, "{Worker} has stopped the run: {Reason}")]
    public static partial void RunWasStopped(this ILogger logger, string worker, string reason);

    [LoggerMessage(
        129,
        LogLevel.Warning,
        "This worker cannot copy the model of {Peer}, which is further ahead: {Why}. It keeps training and will retry later.")]
    public static partial void StateTransferFailed(this ILogger logger, string peer, string why);

    [LoggerMessage(
        131,
        LogLevel.Information,
        "The weights of {Worker} were stale ({Steps:N0} updates behind), so they are replaced with those of {Peer}.")]
    public static partial void WeightsWereStale(this ILogger logger, string worker, string peer, double steps);

    [LoggerMessage(132, LogLevel.Warning, "{Difference}. The two workers neither average nor wait for each other.")]
    public static partial void PeerIsInOtherRun(this ILogger logger, string difference);

    [LoggerMessage(
        133,
        LogLevel.Warning,
        "This worker cannot reach any of its peers, so it trains alone until one responds. Stop it only if they have already "
            + "finished the run.")]
    public static partial void TrainsOnAlone(this ILogger logger);

    [LoggerMessage(
        134,
        LogLevel.Warning,
        "The run ended while this worker was offline, and {Saver} had the final model, so there is nothing left to train. To train "
            + "anyway, start this worker again.")]
    public static partial void RunHasEnded(this ILogger logger, string saver);

    [LoggerMessage(EventId = 135, Message = "{Summary}")]
    public static partial void RunEnded(this ILogger logger, LogLevel level, string summary);

    [LoggerMessage(136, LogLevel.Warning, "{Summary}")]
    public static partial void RunEndedShort(this ILogger logger, string summary);

    [LoggerMessage(EventId = 137, Message = "This worker has saved the model to {Path}")]
    public static partial void SavesTo(this ILogger logger, LogLevel level, string path);

    [LoggerMessage(
        139,
        LogLevel.Warning,
        "The worker that was chosen to save the final model has not done so, so this worker saves it instead.")]
    public static partial void StepsInAsSaver(this ILogger logger);

    [LoggerMessage(
        140,
        LogLevel.Warning,
        "{Worker} has not confirmed within {Minutes} minutes that it has saved the final model, so the next worker saves it.")]
    public static partial void SaverIsLate(this ILogger logger, string worker, double minutes);

    [LoggerMessage(
        141,
        LogLevel.Warning,
        "This worker could not download the final model from any of the workers that have it, so its own model differs from theirs.")]
    public static partial void FinalModelNotDelivered(this ILogger logger);

    [LoggerMessage(
        142,
        LogLevel.Warning,
        "The training loop will not run, because the requested number of steps or epochs has already been reached. Both are counted "
            + "from the start of the run. Pass the total rather than the additional number, and use a single loop for all epochs. "
            + "To start over, delete the checkpoints of all workers.")]
    public static partial void LoopIsEmpty(this ILogger logger);

    [LoggerMessage(
        144,
        LogLevel.Warning,
        "This worker trains on the same batches as {Peer}, so their work is duplicated. Let Dpwa shard the data, or shard them by "
            + "the rank and world size.")]
    public static partial void TrainsOnSameBatches(this ILogger logger, string peer);

    [LoggerMessage(
        148,
        LogLevel.Warning,
        "{Peer}'s frozen parameters or constant buffers differ from this worker's, and they are not averaged, so the averaged layers will "
            + "fit neither. Seed the random number generator before you create the model, or load the same weights on every worker. If an "
            + "earlier run of this program has trained them, set 'final_model: all' in dpwa.yaml.")]
    public static partial void HasOtherFrozenTensors(this ILogger logger, string peer);

    [LoggerMessage(
        149,
        LogLevel.Debug,
        "This worker is the main process for now, because the workers with a lower rank have stopped taking steps.")]
    public static partial void StandsInAsMain(this ILogger logger);

    [LoggerMessage(
        233,
        LogLevel.Debug,
        "The main process is late or busy. So that the tracker gets only one run, this worker writes no checkpoints and logs unless that "
        + "lasts for {Seconds:0} s (outage_timeout_ms).")]
    public static partial void LeavesRoleToLowerRank(this ILogger logger, double seconds);

    [LoggerMessage(
        146,
        LogLevel.Debug,
        "This worker has not reached a peer yet, so it trains alone for now. This is normal while the other workers are starting.")]
    public static partial void NoPeerYet(this ILogger logger);

    [LoggerMessage(147, LogLevel.Debug, "This worker has reached a peer and no longer trains alone.")]
    public static partial void NoLongerAlone(this ILogger logger);

    [LoggerMessage(
        150,
        LogLevel.Information,
        "Swapping the model with a peer takes longer than two updates, so the workers rarely average. For such a link, start the "
            + "run with '--method sparse' on every machine, or set 'method: sparse' in dpwa.yaml.")]
    public static partial void SwapsAreSlow(this ILogger logger);

    [LoggerMessage(
        EventId = 234,
        Message = "{Reason}, AD-PSGD would probably learn more than sparse gossip. It needs more traffic and host memory. To use it, "
            + "start the run with '--method ad-psgd' on every machine, or set 'method: ad-psgd' in dpwa.yaml.")]
    public static partial void NetworkIsFast(this ILogger logger, LogLevel level, string reason);

    [LoggerMessage(
        151,
        LogLevel.Information,
        "Each worker has its own data set. If those are non-IID, expect about the accuracy of FedAvg, which is below that of pooled data.")]
    public static partial void SparseWithOwnData(this ILogger logger);

    [LoggerMessage(
        152,
        LogLevel.Warning,
        "This worker's updates of {Tensor} are {HowFar} larger than usual, so they are discarded instead of sent to peers. Check its "
            + "data and learning rate. To keep such updates, set 'policies: {{outlier_filter: off}}' in dpwa.yaml.")]
    public static partial void OwnUpdatesDiscarded(this ILogger logger, string tensor, string howFar);

    [LoggerMessage(
        153,
        LogLevel.Warning,
        "This worker misses most of its peers' updates, because its link or machine is much slower than theirs. It then adds little to "
            + "the model. To slow the other workers' updates down, set 'max_upload' in their dpwa.yaml.")]
    public static partial void MissesMessages(this ILogger logger);

    [LoggerMessage(
        154,
        LogLevel.Warning,
        "This worker exchanges each weight only once in {Steps:0} updates instead of {Interval}, because its host cannot keep up with "
            + "such short steps. That reduces what the workers gain from each other. Accumulate gradients over more batches, or add "
            + "cores.")]
    public static partial void VisitsAreRare(this ILogger logger, double steps, int interval);

    [LoggerMessage(
        302,
        LogLevel.Debug,
        "The link is slow, so this worker publishes its weights further ahead, and scales its learning rate that much less. Pass "
            + "--lr-factor to disable this.")]
    public static partial void PublishesAhead(this ILogger logger);

    [LoggerMessage(
        183,
        LogLevel.Debug,
        "No peer has been connected for {Steps} updates. This worker continues alone, and no longer keeps its updates for them.")]
    public static partial void TrainsAlone(this ILogger logger, int steps);

    [LoggerMessage(
        155,
        LogLevel.Warning,
        "No response from {Workers}. In case that is a network outage, the {What} waits for up to {Seconds:0} s ('outage_timeout_ms').")]
    public static partial void WaitsForSilent(this ILogger logger, string workers, string what, double seconds);

    [LoggerMessage(156, LogLevel.Warning, "This worker has lost its relay: {Why}. It keeps training, and reconnects when it can.")]
    public static partial void RelayLost(this ILogger logger, string why);

    [LoggerMessage(260, LogLevel.Warning, "This worker cannot use the address {Address} of its token: {Why}.")]
    public static partial void RendezvousRefuses(this ILogger logger, string address, string why);

    [LoggerMessage(261, LogLevel.Information, "Refused the client at {Address}: {Why}.")]
    public static partial void ClientRefused(this ILogger logger, string address, string why);

    [LoggerMessage(262, LogLevel.Information, "{Client} at {Address} downloads the model.")]
    public static partial void ModelIsDownloaded(this ILogger logger, string client, string address);

    [LoggerMessage(263, LogLevel.Error, "{Why} The relay refuses the machines of this run, and serves the other runs.")]
    public static partial void CannotOpenRun(this ILogger logger, string why);

    [LoggerMessage(264, LogLevel.Error, "Cannot use {Path}, which says whether the run has ended: {Why}")]
    public static partial void CannotKeepEnd(this ILogger logger, string path, string why);

    [LoggerMessage(
        265,
        LogLevel.Warning,
        "The relay has reached its limit of {Limit} connections, and rejects new ones. If the run has many workers behind NAT, raise the "
            + "hard limit on open files ('ulimit -Hn'). Otherwise, a machine with the token misbehaves.")]
    public static partial void TooManyConnections(this ILogger logger, int limit);

    [LoggerMessage(157, LogLevel.Information, "This worker has reached the relay at {Address} again.")]
    public static partial void RelayIsBack(this ILogger logger, string address);

    [LoggerMessage(158, LogLevel.Information, "This worker continues from {Path}, which it wrote when it was cut off from its peers.")]
    public static partial void ResumesAfterCutOff(this ILogger logger, string path);

    [LoggerMessage(159, LogLevel.Warning, "This worker does not continue from the checkpoint that it wrote when it was cut off. {Why}")]
    public static partial void CannotResumeAfterCutOff(this ILogger logger, string why);

    [LoggerMessage(EventId = 160, Message = "{Text}")]
    public static partial void Plan(this ILogger logger, LogLevel level, string text);

    [LoggerMessage(161, LogLevel.Warning, "The final merge leaves out {Peer}, because it has sent malformed data.")]
    public static partial void MergeRejectsMalformed(this ILogger logger, string peer);

    [LoggerMessage(
        162,
        LogLevel.Debug,
        "The final merge needs the whole model of {Workers}, because one side has lately trained alone, missed updates, or changed its "
            + "weights outside a step.")]
    public static partial void MergeNeedsWeights(this ILogger logger, string workers);

    [LoggerMessage(163, LogLevel.Debug, "Until its program has saved the final model, this worker keeps a copy in {Path}")]
    public static partial void KeepsRescueFile(this ILogger logger, string path);

    [LoggerMessage(180, LogLevel.Warning, "This worker keeps no copy of the final model. {Why}")]
    public static partial void NoRescueFile(this ILogger logger, string why);

    [LoggerMessage(181, LogLevel.Debug, "{Saver} runs the rest of the program. This worker stands by in case it is lost.")]
    public static partial void StandsBy(this ILogger logger, string saver);

    [LoggerMessage(182, LogLevel.Warning, "{Saver} has saved the final model, but was lost or preempted before its program ended.")]
    public static partial void SaverLostAfterSave(this ILogger logger, string saver);

    [LoggerMessage(
        164,
        LogLevel.Warning,
        "This worker has saved its own weights, without the last unsent updates of its peers, because the program has changed them "
            + "since the final merge or they could not be replaced. To give every worker the final model, "
            + "set 'final_model: all' in dpwa.yaml.")]
    public static partial void SavesOwnWeights(this ILogger logger);

    [LoggerMessage(165, LogLevel.Debug, "This worker stays until its peers have the result of the run.")]
    public static partial void StaysForPeers(this ILogger logger);

    [LoggerMessage(166, LogLevel.Debug, "This worker waits for {Saver}, to start from the final model of the last run.")]
    public static partial void WaitsForSavedWeights(this ILogger logger, string saver);

    [LoggerMessage(
        167,
        LogLevel.Warning,
        "{Saver} has the final model of the last run, but has not joined this one, so this worker starts from its own weights. To give "
            + "every worker the final model, set 'final_model: all' in dpwa.yaml.")]
    public static partial void StartsWithoutSavedWeights(this ILogger logger, string saver);

    [LoggerMessage(
        168,
        LogLevel.Warning,
        "This worker loads the final model only now. If the program saves a copy of the weights that it has made earlier, the file "
            + "lacks the last unsent updates of the peers. To give every worker the final model in time, "
            + "set 'final_model: all' in dpwa.yaml.")]
    public static partial void CollectsAgain(this ILogger logger);

    [LoggerMessage(
        230,
        LogLevel.Information,
        "This worker has found no live peer, so it continues from the model that the relay has kept ({Position}). Its "
            + "optimizer {Optimizer}.{Advice}")]
    public static partial void ResumesFromRelay(this ILogger logger, string position, string optimizer, string advice);

    [LoggerMessage(
        231,
        LogLevel.Information,
        "This worker continues from the model that the relay has kept ({Position}), because its checkpoint is older.{Advice}")]
    public static partial void RelayOverrulesCheckpoint(this ILogger logger, string position, string advice);

    [LoggerMessage(EventId = 232, Message = "This worker continues from the run's model, which is newer than its checkpoint. {Remedy}.")]
    public static partial void ReplacesCheckpoint(this ILogger logger, LogLevel level, string remedy);

    [LoggerMessage(
        197,
        LogLevel.Information,
        "The training has ended, but its program did not succeed. This worker continues with the final model that the relay has kept."
            + "{Advice}")]
    public static partial void FinishesFromRelay(this ILogger logger, string advice);

    [LoggerMessage(
        198,
        LogLevel.Warning,
        "This worker's model is stale or an outlier, and that of {Peer} could not be copied. Unless another peer's replaces it, check the "
            + "final model before you use it.")]
    public static partial void MergeCannotCopy(this ILogger logger, string peer);

    [LoggerMessage(184, LogLevel.Information, "This worker has found no live peer, and waits for the model that the relay keeps.")]
    public static partial void WaitsForKeptModel(this ILogger logger);

    [LoggerMessage(
        185,
        LogLevel.Warning,
        "The relay keeps training {Number} of the program, but this worker resumes an earlier one, which is not kept.")]
    public static partial void RelayKeepsLaterRun(this ILogger logger, int number);

    [LoggerMessage(283, LogLevel.Warning, "No worker could save the final model. Its weights are in {Path}")]
    public static partial void RescuesUnsavedModel(this ILogger logger, string path);

    [LoggerMessage(
        299,
        LogLevel.Information,
        "This worker is uploading the merged model to the relay: {Percent:0}% of {Megabytes:0.#} MB, about {Seconds:0} s left.")]
    public static partial void UploadsToRelay(this ILogger logger, double percent, double megabytes, double seconds);

    [LoggerMessage(186, LogLevel.Information, "This worker stays until the relay has saved the merged model.")]
    public static partial void StaysForRelay(this ILogger logger);

    [LoggerMessage(
        187,
        LogLevel.Warning,
        "The relay has not saved the merged model, so it may exist only on this machine. See the relay's log.")]
    public static partial void RelayLacksFinalModel(this ILogger logger);

    [LoggerMessage(188, LogLevel.Information, "Copied {Model} from {Worker}.")]
    public static partial void CopiedModel(this ILogger logger, string model, string worker);

    [LoggerMessage(189, LogLevel.Information, "Saved {Model}.")]
    public static partial void SavedModel(this ILogger logger, string model);

    [LoggerMessage(190, LogLevel.Information, "Loaded {Model} from {Path}.")]
    public static partial void LoadedModel(this ILogger logger, string model, string path);

    [LoggerMessage(191, LogLevel.Warning, "Cannot copy the model of {Worker}: {Why}. The relay will try again.")]
    public static partial void CannotCopyModel(this ILogger logger, string worker, string why);

    [LoggerMessage(192, LogLevel.Error, "{Why} The relay goes on forwarding, and will try again. Its folder needs room for two models.")]
    public static partial void CannotSaveModel(this ILogger logger, string why);

    [LoggerMessage(193, LogLevel.Error, "{Why} The relay uses its previous checkpoint instead, or else the next worker's model.")]
    public static partial void CannotLoadModel(this ILogger logger, string why);

    [LoggerMessage(194, LogLevel.Error, "The relay cannot keep the model, but goes on forwarding. {Why}")]
    public static partial void CannotKeepModel(this ILogger logger, string why);

    [LoggerMessage(195, LogLevel.Warning, "The weights have changed since the final merge, but 'dpwa pull' gets the earlier ones.")]
    public static partial void OffersMergedModel(this ILogger logger);

    [LoggerMessage(196, LogLevel.Information, "The relay's copy has missed updates, so the relay will copy the model again.")]
    public static partial void HasGap(this ILogger logger);

    [LoggerMessage(
        341,
        LogLevel.Information,
        "The relay has no copy of the model yet, so the run still depends on its machines. The first copy is at {Percent:0}%, with about "
            + "{Seconds:0} s left.")]
    public static partial void RelayLacksFirstCopy(this ILogger logger, double percent, double seconds);

    [LoggerMessage(342, LogLevel.Information, "The relay has saved its first copy of the model.")]
    public static partial void RelayHasFirstCopy(this ILogger logger);

    [LoggerMessage(
        200,
        LogLevel.Debug,
        "The base factor of the learning rate is {Factor:0.##} while all {Workers} workers train{Ramp}. Your logs show your own rate.")]
    public static partial void FactorPlan(this ILogger logger, double factor, int workers, string ramp);

    [LoggerMessage(201, LogLevel.Information, "Learning rate × {Factor} while {Workers} of {WorldSize} workers train")]
    public static partial void FactorChanged(this ILogger logger, string factor, int workers, int worldSize);

    [LoggerMessage(
        202,
        LogLevel.Debug,
        "Each worker makes fewer updates than the recipe. If your rate is cautious (a tenth of the best or less), "
            + "--lr-factor {Factor:0.#} makes up for that.")]
    public static partial void CautiousFactor(this ILogger logger, double factor);

    [LoggerMessage(
        203,
        LogLevel.Information,
        "This recipe is short for {Workers} workers: each makes only {Each:N0} updates for its {Steps:N0} steps, so {Consequence}")]
    public static partial void RecipeIsShort(this ILogger logger, int workers, double each, double steps, string consequence);

    [LoggerMessage(
        204,
        LogLevel.Warning,
        "This worker continues a run from which it differs in {Differences}. If this is a new experiment, start it as a new run.")]
    public static partial void ContinuesOtherExperiment(this ILogger logger, string differences);

    [LoggerMessage(235, LogLevel.Warning, "This worker differs from {Peer} in {Differences}. The two train one model nevertheless.")]
    public static partial void PeerHasOtherSettings(this ILogger logger, string peer, string differences);

    [LoggerMessage(270, LogLevel.Information, "{User} has ordered {Count} of the run's machines to stop.")]
    public static partial void StopsMachines(this ILogger logger, string user, int count);

    [LoggerMessage(205, LogLevel.Information, "{Text}")]
    public static partial void Rendezvous(this ILogger logger, string text);

    [LoggerMessage(
        206,
        LogLevel.Warning,
        "This program's TorchSharp.dll is not protected from garbage collections, so it may crash in a native call. Build the program "
            + "with the package Dpwa.TorchSharp and without DpwaKeepAlive=false.")]
    public static partial void TorchSharpIsUnprotected(this ILogger logger);

    [LoggerMessage(301, LogLevel.Warning, "Dpwa could not pin host memory for asynchronous transfers, so steps wait for the GPU: {Error}")]
    public static partial void CannotPinMemory(this ILogger logger, string error);

    [LoggerMessage(207, LogLevel.Information, "The relay's moving average is out of date, so it begins again from the received weights.")]
    public static partial void RestartsAverage(this ILogger logger);

    [LoggerMessage(208, LogLevel.Information, "This worker resumes the run from its checkpoint, at {Percent} %.{Remark}")]
    public static partial void ResumesFromCheckpoint(this ILogger logger, double percent, string remark);

    [LoggerMessage(209, LogLevel.Information, "This worker does not replace {Path}, where a peer has saved a later checkpoint.")]
    public static partial void KeepsLaterCheckpoint(this ILogger logger, string path);
}
