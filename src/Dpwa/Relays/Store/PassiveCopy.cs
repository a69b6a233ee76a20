using Dpwa.Checkpoints;
using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;
using static System.FormattableString;

namespace Dpwa.Relays.Store;

/// <summary>The only copy of a model in a process that does not train. It is overwritten in place.</summary>
/// <remarks>
/// It is built from the same parts as a worker's model, so peers download it in the same way. To replace it, call
/// <see cref="TryWithdraw"/> until no reader is left, write into <see cref="Memory"/>, and call <see cref="Publish"/>.
/// Between these calls, <see cref="IsComplete"/> is false.
/// </remarks>
internal sealed class PassiveCopy
{
    /// <summary>The memory that must be available, as a multiple of the model's size.</summary>
    private const double MemoryFactor = 1.25;

    /// <exception cref="DpwaCheckpointException">The machine has too little memory.</exception>
    public PassiveCopy(WorkerContext context, Manifest manifest)
    {
        RequireMemory(MemoryFactor * manifest.Layout.PayloadLength);
        Manifest = manifest;
        Ledgers = new(counter: 0);
        Replica = new(new(manifest.Layout), Ledgers, new(context.Options, manifest.Layout), () => context.Now);
        Server = new(context, Replica, Ledgers, new(Ledgers));
        using IncomingPayload memory = Replica.TryRent()!;
        Memory = memory.Memory;
    }

    public Manifest Manifest { get; set; }

    /// <inheritdoc cref="KeptRun.WeightsTime"/>
    public DateTimeOffset? WeightsTime { get; set; }

    public ReplicaLedgers Ledgers { get; }

    public Replica Replica { get; }

    public SnapshotServer Server { get; }

    public Snapshot Memory { get; }

    public bool IsComplete => Replica.Newest is not null;

    public Ledger Ledger => Ledgers.SharedLedger(new Ledger());

    public ModelOffer Offer
    {
        get
        {
            if (!IsComplete)
                return default;
            bool isInterrupted = Manifest.Offer is { IsMerged: true, IsFinal: false };
            return Manifest.Offer with { ContainedSteps = isInterrupted ? Ledger.StepsOfInterruptedMean : Ledgers.ContainedSteps };
        }
    }

    public KeptRun Run => new(Manifest, Ledgers.Info, Ledger) { WeightsTime = WeightsTime };

    /// <inheritdoc cref="KeptRun.Description"/>
    public string Description => Run.Description;

    /// <summary>Answers the requests that follow the manifest in a download, and refuses any other.</summary>
    public ValueTask AnswerDownloadAsync(ICall call)
    {
        if (call.Message.Type == MessageType.Fetch)
            return Server.AnswerAsync(call, FetchRequest.Read(call));
        if (call.Message.Type != MessageType.Ping)
            return call.RefuseAsync(RefusalReason.Unsupported);
        if (Ping.Read(call).EndsDownload)
            Server.Pinned.Release(call.Message.Sender);
        return call.AnswerAsync(new Pong(Ledgers.Info));
    }

    /// <summary>Stops giving the model out. Returns false if a reader is still receiving a fragment of it.</summary>
    public bool TryWithdraw()
    {
        Replica.AwaitAnchor();
        Server.Pinned.Release(static _ => true);
        return !Memory.IsLeased;
    }

    /// <summary>Gives out the model that has been written into the memory.</summary>
    public void Publish(Manifest manifest, in ModelInfo info, Ledger ledger, DateTimeOffset? weightsTime)
    {
        // A mean contains its saver's unsent updates. This copy is given out as an anchor, whose ledger would list them as missing.
        if (manifest.Offer.IsMerged)
            ledger.Unsent.Clear();

        Manifest = manifest;
        WeightsTime = weightsTime;
        Ledgers.JoinedLate((long)info.Clock);
        Replica.AwaitAnchor();
        Replica.Commit(new(ExchangeAction.Adopt), Memory.Incoming, info, ledger, own: null, evidence: default);
    }

    /// <summary>Writes a file for other programs, with only the model's own tensors, and the run's progress as metadata.</summary>
    /// <exception cref="DpwaCheckpointException">The file cannot be written. An earlier one is unchanged.</exception>
    public void Export(string path)
    {
        var texts = new Dictionary<string, string>
        {
            [CheckpointFile.Format.Key] = CheckpointFile.Format.Value,
            ["dpwa.progress"] = Ledger.Plan.Exists ? Invariant($"{Ledger.Coverage}") : "unknown",
        };
        if (!Manifest.IsWeightsOnly)
        {
            texts["dpwa.final"] = Manifest.Offer.IsFinal ? "true" : "false";
            texts["dpwa.training"] = $"{Manifest.Offer.Run}";
            texts["dpwa.steps"] = $"{Ledger.ContainedSteps}";
        }

        LiveTensor[] tensors = [.. LiveTensor.Of(Memory)];
        string? adapter = PeftNames.FindAdapter([.. tensors.Select(tensor => tensor.Stored.Name)]);
        if (adapter is not null)
            texts[PeftNames.AdapterKey] = adapter;
        IEnumerable<LiveTensor> renamed = tensors.Select(tensor => tensor.Named(PeftNames.Saved(tensor.Stored.Name, adapter)));
        CheckpointFile.Write(path, renamed, texts, hasDigest: false);
    }

    /// <summary>Fails early if a model does not fit. Otherwise, the kernel would kill the relay, and with it the forwarding.</summary>
    private static void RequireMemory(double needed)
    {
        double available = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes;
        if (needed + GC.GetTotalMemory(forceFullCollection: false) <= available)
            return;
        long usedAfterCollection = GC.GetTotalMemory(forceFullCollection: true);
        if (needed + usedAfterCollection > available)
            throw new DpwaCheckpointException(Invariant($"The model needs {needed / 1e9:0.0} GB of memory, more than is available."));
    }
}
