using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Replication;

namespace Dpwa.Join;

/// <summary>Compares the hashes in the workers' heartbeats, for what shows only once they train.</summary>
/// <remarks>
/// Workers that choose their own batches should not choose the same ones, and tensors that stay constant should be equal.
/// <see cref="Compare"/> warns if the hashes show otherwise. What is known before the first step is the job of
/// <see cref="ExperimentCheck"/>, which can refuse a worker.
/// </remarks>
internal sealed class DataCheck(WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers)
{
    private bool _isAdmitted;

    /// <summary>The hashes of this worker. The peers see them only after <see cref="Publish"/>.</summary>
    public DataHashes Own { get; private set; }

    /// <summary>Replaces the hashes of this worker.</summary>
    public void Describe(DataHashes own)
    {
        Own = own;
        if (_isAdmitted)
            Publish();
    }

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
            if (choosesBatches && Own.FirstBatches != 0 && Own.FirstBatches == peer.Data.FirstBatches)
                context.Log.Once("same batches")?.TrainsOnSameBatches(peer.Name);
            if (Own.Frozen.Contradicts(peer.Data.Frozen))
                context.Log.Once("other frozen tensors")?.HasOtherFrozenTensors(peer.Name);
        }
    }

    /// <summary>Returns why the ledger does not tell which samples were read, as the end of a sentence; null if it does.</summary>
    public string? WhyCoverageIsUnknown(MembershipSnapshot members, DataKind data)
    {
        if (data == DataKind.Counted)
            return "the program chose its samples itself";
        DataHashes[] all = HashesOfTrainers(members);
        if (heartbeats.Experiments.HasMixedData || all.Select(one => one.Order).Where(order => order != 0).Distinct().Count() > 1)
            return "the workers' data differ";
        if (data == DataKind.Stream && all.Any(one => one.Content.Parts == 0 || one.Content.Parts != all[0].Content.Parts))
            return "the stream is not the same each time it is read";
        return null;
    }

    private static DataHashes[] HashesOfTrainers(MembershipSnapshot members) =>
        [.. members.All.Where(worker => worker.HasJoined && worker.HasStepped).Select(worker => worker.Data)];
}
