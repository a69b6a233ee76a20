using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Runs a <see cref="OneWayMethod"/> as a worker's method, from its first step to the final merge.</summary>
/// <remarks>
/// This class is the training thread's side: it shares each step's progress. <see cref="MethodRunner"/> owns the anchor and calls the
/// method, and <see cref="PacketReceiver"/> handles the peers' packets.
/// </remarks>
internal sealed class OneWayHost(
    WorkerContext context, ReplicaLedgers ledgers, LiveModel live, DecisionLog decisions, StepResults results, LocalSteps steps,
    MethodRunner runner, BlockStaging staging, AnchorDownload download, AnchorReplacement replacement, CopyDecision copies,
    PeerPresence presence, OneWayStreams streams, OneWayEnd end) : IMethod
{
    /// <summary>Even on a fast link, an update stays in the residual for about this many exchanges.</summary>
    private const int MinUnsentExchanges = 10;

    private StepKind _step;

    /// <summary>The kind of the step that has begun and not ended yet.</summary>
    private enum StepKind
    {
        None,
        Local,
        Exchanging,
    }

    public required string Name { get; init; }

    /// <summary>How a late join copies a peer's anchor.</summary>
    public required MethodJoin Join { get; init; }

    /// <summary>null unless the method is sparse gossip.</summary>
    public LinkAdvice? Advice { get; init; }

    public MethodRunner Runner => runner;

    public AnchorDownload Download => download;

    public OneWayStreams Streams => streams;

    public bool IsSending => end.IsSending;

    public Residual? Residual => runner.Residual;

    /// <remarks>A residual fades while the workers publish a third of the weights, which takes a sixth of the time for a copy.</remarks>
    public int UnsentSteps
    {
        get
        {
            double onFastLink = Math.Max(MinUnsentExchanges, runner.StepsPerVisit) * context.Options.ExchangeEvery;

            // A link that is not full holds nothing back, and its small packets make it look far slower than it is.
            return (int)Math.Max(onFastLink, runner.FillsLinks ? copies.UsualStepsPerCopy / 6 : 0);
        }
    }

    /// <remarks>A third of the weights also takes this long on a fast link, if the worker has a backlog.</remarks>
    public int UnsentStepsAtFault => Math.Max(UnsentSteps, PeerPresence.StepsToMix / 3 + 1);

    /// <summary>Takes over the model's device, and opens the streams of this run. Does nothing while they are open.</summary>
    public void Open()
    {
        download.HasTrainingEnded = false;
        staging.TakeDevice();
        streams.Open();
    }

    public void BeginStep(double loss)
    {
        Open();
        runner.Residual = null;
        if (download.IsAnchorMissing)
            replacement.TryCreate();

        bool exchanges = steps.Begin();
        if (exchanges && runner.HasAnchor)
            runner.Step();
        _step = exchanges ? StepKind.Exchanging : StepKind.Local;
    }

    public ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        runner.ThrowIfFailed();
        bool isRestored = Share();
        decisions.StagesAsynchronously = live.Queue is { IsRunning: true };
        decisions.Stepped();
        if (streams.Neighbors is { } neighbors)
            Advice?.Stepped(neighbors);

        bool isAlone = runner.Workers == 1 && _step == StepKind.Exchanging;
        _step = StepKind.None;
        UpdateResult quiet = isAlone ? StepResults.Nothing(UpdateOutcome.NoPeer, "no peer is connected") : StepResults.Nothing();
        return ValueTask.FromResult<UpdateResult?>(results.Take(quiet) with { ModelWasReplaced = isRestored });
    }

    public MethodJoin BeginJoin()
    {
        Open();
        return Join;
    }

    public void TakeJoinedModel()
    {
        live.AwaitDevice();
        replacement.TakeReplacement();
        staging.Update();
    }

    public void CatchUpFrom(PeerRecord source) => download.Begin(source);

    public void WeightsLoaded() => replacement.MayBeLoaded = true;

    public bool RestoreIfNotFinite() => streams.Neighbors is not null && !download.IsAnchorMissing && replacement.RecoverIfNotFinite();

    public bool TryUndoChanges() => replacement.TryUndoChanges();

    public LastModel? TryFinish() => end.TryFinish(stepsToMix: 3 * UnsentStepsAtFault);

    public Task HandOverAsync() => end.HandOverAsync();

    public void StopUpdates()
    {
        Close();
        end.Freeze();
    }

    public ValueTask AnswerAsync(ICall call) =>
        call.Message.Type == MessageType.StreamRequest ? streams.AnswerAsync(call) : MethodMismatch.RefuseAsync(call, Name);

    public WorkerDecisions Describe(WorkerDecisions decisions) => decisions with
    {
        Method = Name,
        IsNonIid = false,
        WaitsForExchanges = false,
        StepsPerVisit = runner.StepsPerVisit,
        SendRate = runner.SendRate,
        MissedShare = streams.MissedShare,
    };

    public void Close()
    {
        streams.Close();
        download.Cancel();
    }

    public void Dispose() => runner.Release()?.Dispose();

    /// <summary>Applies the peers' updates, and visits the blocks that are due. Returns true if the model has been restored.</summary>
    private bool Share()
    {
        if (streams.Neighbors is null)
            return false;
        replacement.TakeLoad();
        if (!runner.HasAnchor)
            return false;

        replacement.TakeReplacement();
        CountStep();
        bool isFinite = staging.Step();
        if (!isFinite)
            return replacement.Recover();

        live.Stepped();
        return false;
    }

    /// <summary>Updates the ledger, and the measures of how much of this model the peers have.</summary>
    private void CountStep()
    {
        ledgers.JoinLedgers(streams.IsModelIncomplete);
        if (_step != StepKind.None)
        {
            ledgers.DiscountOwnStep(runner.Workers);
            replacement.HasUnsent = true;
        }

        presence.Stepped(streams.Neighbors);

        // While the worker is alone, its anchor takes each step's progress at once, so no packet will ever carry it.
        if (runner.IsAlone)
            ledgers.ForgetUnsent();
        if (streams.IsSlowReceiver)
            context.Log.Once("missed messages")?.MissesMessages();
    }
}
