using Dpwa.Cluster.Membership;
using Dpwa.Monitoring;

namespace Dpwa.Run.Training;

/// <summary>
/// Compares what must be equal or different in the workers of a run. Dpwa cannot see their data, so the workers exchange hashes.
/// </summary>
internal static class DataCheck
{
    /// <summary>Warns once of each kind of difference between this worker's hashes and those of its peers.</summary>
    public static void Compare(RecordView record, WorkerLog log)
    {
        // Workers whose data Dpwa divides may begin with the same batch, before they have heard of each other.
        DataHashes own = record.Self.Data;
        bool choosesBatches = own.Order == 0 && own.Content == default;
        foreach (WorkerEntry peer in record.Live.Concat(record.Gone))
        {
            if (choosesBatches && own.FirstBatches != 0 && own.FirstBatches == peer.Data.FirstBatches)
                log.Once("same batches")?.TrainsOnSameBatches(peer.Name);
            if (own.DividesOtherDataThan(peer.Data))
                log.Once("other order")?.DividesOtherData(peer.Name);
            if (own.Frozen.Contradicts(peer.Data.Frozen))
                log.Once("other frozen tensors")?.HasOtherFrozenTensors(peer.Name);
        }
    }

    /// <summary>Returns why the ledger does not tell which samples were read, as the end of a sentence; null if it does.</summary>
    public static string? WhyCoverageIsUnknown(RecordView record, DataKind data)
    {
        DataHashes[] all = [.. record.All.Where(worker => worker is { Heartbeat: > 0, Steps: > 0 }).Select(worker => worker.Data)];
        return data == DataKind.Counted ? "the program chose its samples itself"
            : all.Any(one => all.Any(other => one.DividesOtherDataThan(other))) ? "the workers' data differ"
            : data == DataKind.Stream && all.Any(one => one.Content.Parts == 0 || one.Content != all[0].Content)
                ? "the stream is not the same each time it is read"
            : null;
    }
}
