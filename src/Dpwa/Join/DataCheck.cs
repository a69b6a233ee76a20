using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.StateTransfer;

namespace Dpwa.Join;

/// <summary>
/// Compares what must be equal or different in the workers of a run. Dpwa cannot see their data, so the workers exchange hashes. Those of
/// live workers arrive in heartbeats, and those of earlier ones in the <see cref="RunDescription"/>.
/// </summary>
/// <remarks>
/// Workers that divide a data set must have the same samples in the same order, and all workers must have the same
/// frozen tensors. Workers that choose their own batches should not choose the same ones. <see cref="Compare"/> warns
/// if the hashes show otherwise. This class never stops a worker, but <see cref="ExperimentCheck"/> may refuse a join
/// because of <see cref="IsNewTo"/>. The list of data sets is replaced under a lock and never changed in place, so
/// readers need no lock.
/// </remarks>
internal sealed class DataCheck(WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers)
{
    private readonly Lock _lock = new();
    private volatile StableHash[] _datasets = [];
    private bool _isAdmitted;

    /// <summary>The hashes of this worker. The peers see them only after <see cref="Publish"/>.</summary>
    public DataHashes Own { get; private set; }

    /// <summary>
    /// The distinct <see cref="DataHashes.Content"/> of the run's workers so far. The membership table is not enough, because a replacement
    /// overwrites the entry of its predecessor.
    /// </summary>
    public StableHash[] Datasets => _datasets;

    /// <summary>Replaces the hashes of this worker.</summary>
    public void Describe(DataHashes own)
    {
        Own = own;
        if (_isAdmitted)
            Publish();
    }

    /// <summary>Adds to the <see cref="Datasets"/>. If there are too many, the oldest one is dropped.</summary>
    public void Remember(StableHash dataset)
    {
        lock (_lock)
        {
            if (dataset != default && !_datasets.Contains(dataset))
                _datasets = [.. _datasets.TakeLast(RunDescription.MaxDatasets - 1), dataset];
        }
    }

    /// <summary>Returns true if this worker's data differ from those of a run, and no worker of that run has had them.</summary>
    public bool IsNewTo(RunDescription run) => !run.Datasets.Contains(Own.Content) && ContradictsAny(Own.Content, run.Datasets);

    /// <summary>Shows the hashes to the peers. Call it only after the run has admitted this worker, or they would warn in vain.</summary>
    public void Publish()
    {
        _isAdmitted = true;
        if (heartbeats.View.Self.Data != Own)
            heartbeats.Publish(self => self with { Data = Own });
    }

    /// <summary>Warns once of each kind of difference between this worker's hashes and those of the others.</summary>
    public void Compare(MembershipSnapshot members)
    {
        // A worker that has come only to save the final model trains on nothing.
        if (ledgers.Final is not null)
            return;

        // Workers whose data Dpwa divides may begin with the same batch, before they have heard of each other.
        bool dividesStream = heartbeats.Header.Terms.Data == DataKind.Stream && Own.Content != default;
        bool choosesBatches = Own.Order == 0 && !dividesStream;
        foreach (WorkerEntry peer in members.Live.Concat(members.Gone))
        {
            Remember(peer.Data.Content);
            if (choosesBatches && Own.FirstBatches != 0 && Own.FirstBatches == peer.Data.FirstBatches)
                context.Log.Once("same batches")?.TrainsOnSameBatches(peer.Name);
            if (Own.DividesOtherDataThan(peer.Data))
                WarnOfOtherData(peer.Name);
            if (Own.Frozen.Contradicts(peer.Data.Frozen))
                context.Log.Once("other frozen tensors")?.HasOtherFrozenTensors(peer.Name);
        }

        Remember(Own.Content);
        if (ContradictsAny(Own.Content, _datasets))
            WarnOfOtherData("an earlier worker of this run");
    }

    /// <summary>Returns true if any two workers of the run have had different samples, or different orders; otherwise, false.</summary>
    public bool HaveDiffered(MembershipSnapshot members)
    {
        if (_datasets.Any(one => ContradictsAny(one, _datasets)))
            return true;
        return HashesOfTrainers(members).Select(one => one.Order).Where(order => order != 0).Distinct().Count() > 1;
    }

    /// <summary>Returns why the ledger does not tell which samples were read, as the end of a sentence; null if it does.</summary>
    public string? WhyCoverageIsUnknown(MembershipSnapshot members, DataKind data)
    {
        if (data == DataKind.Counted)
            return "the program chose its samples itself";
        if (HaveDiffered(members))
            return "the workers' data differ";
        DataHashes[] all = HashesOfTrainers(members);
        if (data == DataKind.Stream && all.Any(one => one.Content.Parts == 0 || one.Content != all[0].Content))
            return "the stream is not the same each time it is read";
        return null;
    }

    private void WarnOfOtherData(string peer) =>
        context.Log.Once("other data")?.DividesOtherData(peer, Wording.Current.CausesOfOtherData, Wording.Current.OwnData);

    private static DataHashes[] HashesOfTrainers(MembershipSnapshot members) =>
        [.. members.All.Where(worker => worker.HasJoined && worker.HasStepped).Select(worker => worker.Data)];

    /// <summary>Returns true if a hash contradicts any of the others. It avoids LINQ, which would allocate during training.</summary>
    private static bool ContradictsAny(StableHash dataset, StableHash[] others)
    {
        foreach (StableHash other in others)
        {
            if (dataset.Contradicts(other))
                return true;
        }

        return false;
    }
}
