using Dpwa.Join;
using Dpwa.Methods;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.StateTransfer;

namespace Dpwa.Hosting;

/// <summary>Records the weights and the experiment with which a worker begins, once, at whichever call comes first.</summary>
internal sealed class TrainingStart(
    SessionSequence sessions, Replica replica, LiveModel live, PieceHashes pieces, ExperimentCheck experiment, WorkerStart circumstances)
{
    /// <summary>The hash of the weights when the program last set them before the first step; 0 if it has not said so.</summary>
    private uint _hashAtCreation;

    public bool IsRecorded { get; private set; }

    /// <summary>Notes the weights that the program has set before its first step.</summary>
    public void WeightsLoaded() => _hashAtCreation = PieceHashes.OfParameters(replica.Layout, live.Hashes());

    /// <summary>Declares the experiment, and records the hash of the initial weights.</summary>
    /// <param name="hasStepped">true if a step has already changed the weights, so that the hash from their creation is used.</param>
    public void Record(bool hasStepped)
    {
        if (IsRecorded)
            return;
        IsRecorded = true;
        experiment.Declare();
        if (replica.Ledgers.Step > 0)
            return;

        ulong[] hashes = hasStepped ? [] : live.Hashes();
        uint first = hasStepped ? _hashAtCreation : PieceHashes.OfParameters(replica.Layout, hashes);
        uint created = _hashAtCreation == 0 ? first : _hashAtCreation;
        replica.Ledgers.Begin(new InitialWeights(created, first), isFirstWorker: circumstances.Shard.Rank == 0);
        pieces.Initial = hashes;
        sessions.Current.LastSaver = circumstances.LastSaver;
    }
}
