using Dpwa.Checkpoints;
using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Replication;
using Dpwa.Storage;

namespace Dpwa.Hosting;

/// <summary>
/// Keeps the model of a worker that is cut off from its peers at the end of a run. With a token, the next start continues from it without
/// the program's help. The training is over by then, so it needs no state of the optimizer.
/// </summary>
/// <remarks>
/// There are two files. <see cref="Save"/> writes the model with its ledger when the final merge is cut off, and
/// <see cref="Restore"/> reads that before the worker joins again. <see cref="TrySaveFinal"/> writes only the final
/// weights, in case the program fails before it saves them. A file that cannot be written or read is reported, but causes
/// no exception of its own.
/// </remarks>
internal sealed class RescueCheckpoint(
    WorkerContext context, Heartbeats heartbeats, Replica replica, Handover handover, WorkerStart start, IParameterSet model)
{
    private readonly DpwaOptions _options = context.Options;

    /// <summary>The path; null if the worker has no folder. A later run of the same program has a file of its own.</summary>
    private string? File
    {
        get
        {
            string cluster = _options.HasToken ? TrainingSeries.NameOnDisk(_options) : "dpwa";
            string name = Uri.EscapeDataString(context.Name);
            string number = heartbeats.Id.Number > 1 ? $"-{heartbeats.Id.Number}" : "";
            return start.RescueFolder is { } folder ? Path.Combine(folder, $"{cluster}-{name}{number}.safetensors") : null;
        }
    }

    /// <summary>Saves the model and its ledger, and returns the error for the program.</summary>
    public DpwaCutOffException Save(string[] peers)
    {
        start.Launcher?.Mark(context.Name, WorkerMark.CutOff);
        string remedy = _options.HasToken
            ? "Bring that machine back, and run the same command again. To finish with this worker's model alone, add --wait 0."
            : "Restore the connection, and resume from that file. To let cut-off workers finish alone, set 'outage_timeout_ms: 0'.";
        return new($"This worker cannot complete the run, because it has lost its only route to {string.Join(", ", peers.Take(8))}: "
            + $"the relay or the worker that connected them does not respond. {TrySave()} {remedy}");
    }

    /// <summary>Saves the live weights until the program has. Returns the path, or null if nothing was written.</summary>
    public string? TrySaveLiveModel() => TrySaveFinal(LiveTensor.Staged(model));

    /// <summary>Like <see cref="TrySaveLiveModel"/>, but saves the result of the merge, whatever the program has done since.</summary>
    public string? TrySaveSharedState()
    {
        using Snapshot? final = replica.LeaseNewest();
        return final is null ? null : TrySaveFinal(LiveTensor.Of(final));
    }

    /// <summary>Continues from the checkpoint of this run, if there is one. Call it before the first step.</summary>
    public void Restore()
    {
        if (!_options.HasToken || !Path.Exists(File))
            return;
        try
        {
            using var file = new CheckpointFile(File);
            CheckpointState state = CheckpointCodec.FromMetadata(file);
            model.Load();
            file.Load([.. LiveTensor.Of(model)]);
            model.Store();
            CheckpointCodec.Import(state, replica.Ledgers, handover);
            heartbeats.Lifetime.AwaitRestored();
            context.Log.ResumesAfterCutOff(Path.GetFullPath(File));
        }
        catch (DpwaCheckpointException e)
        {
            context.Log.CannotResumeAfterCutOff(e.Message);
        }
    }

    private string? TrySaveFinal(IEnumerable<LiveTensor> tensors)
    {
        if (File is null)
            return null;
        try
        {
            string path = Path.GetFullPath(Path.ChangeExtension(File, ".final.safetensors"));
            CheckpointFile.Write(path, tensors, [CheckpointFile.Format], hasDigest: false, mode: DurableFile.OwnerOnly);
            context.Log.KeepsRescueFile(path);

            // A program that calls Dpwa itself may get this file only as its next training begins. Its sweep must not fill the disk.
            if (start.LastRescueFile.Value is { } earlier && earlier != path)
                BestEffort.Delete(earlier);
            start.LastRescueFile.Value = path;
            return path;
        }
        catch (DpwaCheckpointException e)
        {
            context.Log.NoRescueFile(e.Message);
            return null;
        }
    }

    private string TrySave()
    {
        if (File is not { } path)
            return "Its model was not saved.";
        try
        {
            CheckpointState state = CheckpointCodec.Capture(replica.Ledgers, handover).Value;
            CheckpointFile.Write(path, LiveTensor.Staged(model), CheckpointCodec.ToMetadata(state), mode: DurableFile.OwnerOnly);
            return $"Its model is saved in {Path.GetFullPath(path)}.";
        }
        catch (DpwaCheckpointException e)
        {
            return $"Its model could not be saved: {e.Message}";
        }
    }
}
