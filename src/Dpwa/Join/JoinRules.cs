using Dpwa.Progress;
using Dpwa.Reconciliation;

namespace Dpwa.Join;

/// <summary>A worker that joins, as the <see cref="JoinRules"/> see it.</summary>
/// <param name="Model">Its model.</param>
/// <param name="Situation">Its options, and the size of its cluster.</param>
/// <param name="Timeout">How long it tries its peers without any progress.</param>
/// <param name="IsOptional">true to ask each peer only once, and to copy only a model that is far ahead, so that nobody waits if all
/// workers start together. It is false if the program has asked for a peer's model.</param>
internal readonly record struct JoiningWorker(ModelInfo Model, Situation Situation, TimeSpan Timeout, bool IsOptional)
{
    /// <summary>The steps of all workers in its plan; null if they are not known.</summary>
    public long? PlannedSteps { get; init; }

    /// <summary>The time since the join began.</summary>
    public TimeSpan Elapsed { get; init; }

    /// <summary>The time for which the saver of its last run has not responded.</summary>
    public TimeSpan SilenceOfSaver { get; init; }

    /// <summary>Whether the relay is known to have a model, and no peer is. Starting without it would lose the run.</summary>
    public bool OnlyRelayHasModel { get; init; }

    /// <summary>How long it then waits for the relay without any progress.</summary>
    public TimeSpan RelayTimeout { get; init; }
}

/// <summary>Chooses the next step of a join: from the last saver, or else the most advanced peer, or else the relay.</summary>
/// <remarks>These rules have no state, and do no I/O. <see cref="LateJoin"/> carries out their steps.</remarks>
internal static class JoinRules
{
    /// <summary>The number of failed attempts after which a peer is not asked again.</summary>
    private const int MaxAttempts = 3;

    /// <summary>The longest wait for the saver of the last run, whose program may evaluate or upload the model first.</summary>
    private static readonly TimeSpan MaxWaitForSaver = TimeSpan.FromMinutes(10);

    /// <summary>Returns the next step.</summary>
    /// <param name="own">This worker.</param>
    /// <param name="sources">The sources that have not been given up. Peers with equal progress are tried in this order.</param>
    /// <param name="idle">The time since a part of a model has arrived, or since sources were last given up.</param>
    public static JoinStep Next(in JoiningWorker own, IReadOnlyList<JoinSource> sources, TimeSpan idle)
    {
        if (sources.FirstOrDefault(source => source.Refusal is not null) is { Refusal: { } refusal })
            return new JoinStep.Refuse(refusal);

        JoinSource? saver = sources.FirstOrDefault(source => source.Kind == SourceKind.Saver);
        JoinSource[] peers = [.. sources.Where(source => source.Kind == SourceKind.Peer)];
        JoinSource? relay = sources.FirstOrDefault(source => source.Kind == SourceKind.Relay);
        return WithSaver(own, saver)
            ?? WithPeers(own, peers, idle)
            ?? WithRelay(own, relay, IsAnyAhead(own.Model, peers), idle)
            ?? new JoinStep.KeepOwn();
    }

    /// <summary>Returns true if a source that responds has more steps than a model; otherwise, false.</summary>
    public static bool IsAnyAhead(ModelInfo own, IEnumerable<JoinSource> sources) =>
        sources.Any(source => source.Model is { } model && IsAhead(model, own));

    /// <summary>The training continues from the saved weights, whatever their steps.</summary>
    private static JoinStep? WithSaver(in JoiningWorker own, JoinSource? saver)
    {
        if (saver is null)
            return null;
        if (saver.Failure.Kind is FailureKind.NothingNewer or FailureKind.OtherModel or FailureKind.OtherRun)
            return new JoinStep.KeepOwn();

        DpwaOptions options = own.Situation.Options;
        if (own.Elapsed >= MaxWaitForSaver || own.SilenceOfSaver >= options.Timeout + options.OutageTimeout)
            return new JoinStep.GiveUpOn(SourceKind.Saver);
        if (saver.Model is not { } model)
            return new JoinStep.Ask(saver);

        // In a sweep, both have begun again from the same weights.
        bool hasSameWeights = own.Model.Step == 0 && model.Version.InitialWeights == own.Model.Version.InitialWeights;
        return hasSameWeights ? new JoinStep.SkipSaver() : new JoinStep.CopyFrom(saver);
    }

    private static JoinStep? WithPeers(JoiningWorker own, JoinSource[] peers, TimeSpan idle)
    {
        JoinSource? best = peers.Where(peer => peer.Model is not null).MaxBy(peer => ProgressKey.Of(peer.Model!.Value));
        bool isWorthCopy = best is not null && IsWorthCopy(own, best);
        JoinSource? retry = peers.FirstOrDefault(peer => MayRetry(own, peer));
        if (!isWorthCopy && retry is null)
            return null;
        if (idle >= own.Timeout)
            return new JoinStep.GiveUpOn(SourceKind.Peer);
        return isWorthCopy ? new JoinStep.CopyFrom(best!) : new JoinStep.Ask(retry!);
    }

    private static JoinStep? WithRelay(in JoiningWorker own, JoinSource? relay, bool isPeerAhead, TimeSpan idle)
    {
        if (relay is null)
            return null;
        if (relay.Model is { } model)
            return IsWorthResuming(own, relay, model, isPeerAhead) ? new JoinStep.CopyFrom(relay) : null;

        Failure failure = relay.Failure;
        if (!failure.Exists)
            return new JoinStep.Ask(relay);
        if (failure.Kind is FailureKind.OtherRun or FailureKind.OtherModel)
            return new JoinStep.Refuse($"{failure.Text}. {ExperimentCheck.StartAnew}");
        if (!failure.IsTransient || !own.OnlyRelayHasModel)
            return null;

        // A busy relay is replacing its copy, which ends when that makes no progress.
        if (idle > own.RelayTimeout && failure.Kind != FailureKind.Busy)
            return new JoinStep.Refuse($"only the relay has its model, and {failure.Text}. Start the relay, and try again");
        return new JoinStep.Ask(relay);
    }

    private static bool IsWorthCopy(in JoiningWorker own, JoinSource source)
    {
        bool takesAnyModel = !own.IsOptional && own.Model.Step == 0 && source.Kind == SourceKind.Peer;
        ModelInfo model = source.Model!.Value;
        return takesAnyModel || Reconciler.CopiesAtJoin(own.Model, model, source.SendsUpdates, own.PlannedSteps, own.Situation);
    }

    /// <summary>If no peer is ahead, none would bring the relay's steps later. Only a checkpoint of the run then spares the copy.</summary>
    private static bool IsWorthResuming(in JoiningWorker own, JoinSource relay, in ModelInfo model, bool isPeerAhead)
    {
        if (relay.Manifest is { IsOrphaned: true, Offer.IsFinal: true })
            return true;

        // A checkpoint from just before a merge lacks the peers' unsent updates.
        bool hasCheckpoint = own.Model.ContainedSteps > 0 && !relay.BeganFromOwnCheckpoint && !relay.Manifest!.Offer.IsMerged;
        return isPeerAhead || hasCheckpoint ? IsWorthCopy(own, relay) : IsAhead(model, own.Model);
    }

    private static bool MayRetry(in JoiningWorker own, JoinSource peer) => peer.Failure.Kind switch
    {
        // A busy peer has a model, so it is asked until the timeout.
        FailureKind.Busy => true,
        FailureKind.Closed or FailureKind.Broken or FailureKind.TimedOut or FailureKind.Checksum =>
            !own.IsOptional && peer.FailedAttempts < MaxAttempts,
        _ => false,
    };

    private static bool IsAhead(in ModelInfo model, in ModelInfo own) => ProgressKey.Of(model).IsAheadOf(ProgressKey.Of(own));
}
