using Dpwa.FinalMerge;
using Dpwa.Join;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Transport;

namespace Dpwa.Methods;

/// <summary>A gossip method, as the rest of the worker sees it. A method owns its state and its messages.</summary>
/// <remarks>The training thread calls the members that read or change the live model. Any thread may call the others.</remarks>
internal interface IMethod : IPeerUpdates, IDisposable
{
    /// <summary>The name of the method that is in use.</summary>
    string Name { get; }

    /// <summary>Starts a training step, and counts it with <see cref="LocalSteps.Begin"/>.</summary>
    void BeginStep(double loss);

    /// <summary>
    /// Ends a step, and applies the updates from peers. Returns null if a wait has not ended within <paramref name="limit"/>; the next
    /// call continues it.
    /// </summary>
    ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit);

    /// <summary>Prepares to copy the model of a peer before the first step. Returns null to copy it as an immutable snapshot.</summary>
    MethodJoin? BeginJoin() => null;

    /// <summary>Replaces the live model with the one that the late join has copied.</summary>
    void TakeJoinedModel();

    /// <summary>Starts to copy a source's model in the background, while the worker trains.</summary>
    void CatchUpFrom(PeerRecord source);

    /// <summary>Records that the program has loaded weights during the training.</summary>
    void WeightsLoaded()
    {
    }

    /// <summary>Checks the whole live model, and restores it as a later step would if it is not finite.</summary>
    /// <returns>true if the parameters have been restored; otherwise, false.</returns>
    bool RestoreIfNotFinite() => false;

    /// <summary>Resets the live model to the shared state if the program has swapped other weights in since the last step.</summary>
    /// <returns>false if the method cannot tell or undo that now; otherwise, true.</returns>
    bool TryUndoChanges() => false;

    /// <summary>Makes the live model the shared state for the final merge. Returns null if readers hold every snapshot for now.</summary>
    LastModel? TryFinish();

    /// <summary>Answers an offer or a stream request.</summary>
    ValueTask AnswerAsync(ICall call) => MethodMismatch.RefuseAsync(call, Name);

    /// <summary>Adds the method's name and state to the status.</summary>
    WorkerDecisions Describe(WorkerDecisions decisions) => decisions with { Method = Name };

    /// <summary>Ends the method's own connections, because the worker shuts down.</summary>
    void Close()
    {
    }
}

/// <summary>A method's own way to take over a run.</summary>
/// <param name="Copy">Copies a peer's model.</param>
/// <param name="CatchesUpWith">See <see cref="LateJoin.CatchesUpWith"/>.</param>
internal sealed record MethodJoin(CopyModel Copy, Func<ModelInfo, bool> CatchesUpWith);

/// <summary>The state of a worker's model after its last step.</summary>
internal enum LastModel
{
    /// <summary>It contains a NaN or an infinity, so it cannot be merged.</summary>
    NotFinite,

    /// <summary>It is the shared state, and must not change until the merge.</summary>
    StopsGossiping,

    /// <summary>It is the shared state, and the method takes or forwards the updates of peers that still train.</summary>
    KeepsGossiping,
}
