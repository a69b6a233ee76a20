using Dpwa.Membership;
using Dpwa.Monitoring;

namespace Dpwa.Run;

/// <summary>
/// Warns if the workers' data do not fit their plan. Dpwa cannot see how a program chooses its samples, so the workers compare hashes.
/// </summary>
internal sealed class DataCheck(WorkerLog log)
{
    /// <summary>Compares this worker's hashes with those of its peers. Each finding is reported once.</summary>
    public void Compare(RecordView record)
    {
        DataHashes own = record.Self.Data;
        foreach (WorkerEntry peer in record.Live)
        {
            if (own.FirstBatches != 0 && own.FirstBatches == peer.Data.FirstBatches)
                log.Once("same batches")?.TrainsOnSameBatches(peer.Name);
            if (own.Order != 0 && peer.Data.Order != 0 && own.Order != peer.Data.Order)
                log.Once("other order")?.DividesOtherData(peer.Name);
        }
    }
}
