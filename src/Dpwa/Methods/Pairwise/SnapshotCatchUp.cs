using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;

namespace Dpwa.Methods.Pairwise;

/// <summary>Replaces the shared state with the relay's model while the worker trains, for AD-PSGD and the pull.</summary>
internal sealed class SnapshotCatchUp(
    WorkerContext context, ReplicaLedgers ledgers, SnapshotDownload transfer, DecisionLog decisions, StepResults results, Handover handover)
{
    private int _downloads;
    private volatile bool _isCanceled;

    /// <summary>Whether a copy is under way. It ends soon after the worker's last step.</summary>
    public bool IsActive => Volatile.Read(ref _downloads) > 0;

    /// <summary>Starts a copy, unless one is under way.</summary>
    public void Begin(PeerRecord source)
    {
        if (Interlocked.CompareExchange(ref _downloads, 1, 0) != 0)
            return;
        _isCanceled = context.HasFinished;
        context.RunInBackground(() => RunAsync(source));
    }

    /// <summary>Makes sure that the copy in progress changes nothing, even if the program begins another training.</summary>
    public void Cancel() => _isCanceled = true;

    private bool IsWanted() => !context.HasFinished && !_isCanceled;

    private async Task RunAsync(PeerRecord source)
    {
        try
        {
            TimeSpan began = context.Now;
            byte loads = ledgers.Version.Loads;
            var request = new DownloadRequest(DownloadRequest.ToCatchUp, FetchPurpose.Copy) { IsWanted = IsWanted };
            using DownloadedModel model = await transfer.DownloadAsync(source, request).ConfigureAwait(false);
            if (!IsWanted() || ledgers.Version.Loads != loads)
                return;

            ModelInfo own = ledgers.Info;
            var discarded = DiscardedSteps.Of(ledgers.LiveLedger(new Ledger()), model.Ledger);
            if (transfer.Adopt(model) is not { IsSuccess: true, Value: var copied })
                return;

            results.Add(results.Of(copied, factor: 1, began, context.PayloadBytes));
            decisions.Met(ExchangeAction.Adopt, own, copied, discarded);
            handover.BeginFetch(source.Id);
        }
        finally
        {
            Volatile.Write(ref _downloads, 0);
        }
    }
}
