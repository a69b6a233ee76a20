using Dpwa.Run.Checkpoints;
using Dpwa.Run.Replicas;
using Dpwa.TorchSharp.Checkpoints;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>
/// Saves a model, its optimizer, the worker's training state and torch's CPU random state to one checkpoint file, and loads
/// them to resume training.
/// </summary>
/// <remarks>
/// <para>
/// A checkpoint is a safetensors file in which the model's tensors have their <c>state_dict()</c> names and types. Saving
/// is atomic, and a worker without peers resumes bit for bit. See <see cref="DpwaCheckpoint"/>.
/// </para>
/// <para>
/// Save and load on the training thread, between <c>UpdateWait</c> and the next <c>UpdateSend</c>. The checkpoint includes
/// the progress of the run, from which a scheduler passed to <see cref="DpwaTorchAdapter.Follow"/>
/// resumes. It does not include the state of other schedulers or of your own data loader: store what those need in the
/// notes. The random state of GPUs is not saved, because TorchSharp does not expose it.
/// </para>
/// </remarks>
/// <example>
/// <code>
/// string path = $"checkpoints/w{dpwa.Rank + 1}.safetensors";
/// if (File.Exists(path))
///     TorchCheckpoint.Load(path, net, optimizer, dpwa);
///
/// // Later, between two steps:
/// TorchCheckpoint.Save(path, net, optimizer, dpwa);
/// </code>
/// </example>
public static class TorchCheckpoint
{
    /// <summary>Saves a checkpoint. An existing file is replaced only after the new one has been flushed to disk.</summary>
    /// <param name="path">The path of the file. Missing folders are created.</param>
    /// <param name="net">The model. All parameters and buffers are saved, including those that are not
    /// exchanged.</param>
    /// <param name="optimizer">The optimizer, whose state and parameter group options are saved, or null.</param>
    /// <param name="adapter">The adapter whose training state (clock, step count and progress) is saved, or null.</param>
    /// <param name="notes">Your own metadata, such as the epoch. Keys that start with <c>dpwa.</c> are reserved.</param>
    /// <exception cref="ArgumentException">A tensor cannot be stored because it is complex, sparse or without values,
    /// or a name is used twice.</exception>
    /// <exception cref="DpwaCheckpointException">The file cannot be written. An existing file is unchanged.</exception>
    public static void Save(
        string path, nn.Module net, OptimizerHelper? optimizer = null, DpwaTorchAdapter? adapter = null,
        IReadOnlyDictionary<string, string>? notes = null)
    {
        ArgumentNullException.ThrowIfNull(net);
        Dictionary<string, string> worker = adapter is null ? [] : WorkerMetadata.Of(adapter.Connection.Worker.ExportState());
        SavedOptimizer? saved = optimizer is null ? null : new(optimizer, net);
        LiveTensor[] tensors = [.. TorchTensors.Of(net), .. saved?.Tensors ?? [], TorchTensors.Random()];
        CheckpointFile.Write(path, tensors, [.. worker, .. saved?.Texts ?? []], notes);
    }

    /// <summary>
    /// Loads a checkpoint into a model and an optimizer of the same kind as the saved ones. The model's tensors are
    /// overwritten in place. Without an optimizer and an adapter, it loads only the model, for example for inference.
    /// </summary>
    /// <param name="path">The path of the checkpoint.</param>
    /// <param name="net">The model to load into.</param>
    /// <param name="optimizer">The optimizer to load into; null if none was saved. Its options, such as the learning
    /// rate, are loaded too. A scheduler passed to <see cref="DpwaTorchAdapter.Follow"/> overrides the loaded rate.</param>
    /// <param name="adapter">
    /// The model's adapter, or null. Before its first <c>UpdateSend</c>, the worker resumes from the saved training state.
    /// After it, only the model and the optimizer are rolled back, and the worker keeps its clock.
    /// </param>
    /// <returns>The notes that were saved with the checkpoint.</returns>
    /// <exception cref="DpwaCheckpointException">
    /// The file is missing, is damaged or does not match the model. The message lists the differences. Nothing was changed.
    /// </exception>
    public static IReadOnlyDictionary<string, string> Load(
        string path, nn.Module net, OptimizerHelper? optimizer = null, DpwaTorchAdapter? adapter = null)
    {
        ArgumentNullException.ThrowIfNull(net);
        using var file = new CheckpointFile(path);
        if (optimizer is null && adapter is null)
        {
            file.Load([.. TorchTensors.Of(net)], skipsReserved: true);
            return file.Notes;
        }

        // A worker that rolls back keeps its clock. Otherwise, it would look stale and copy the discarded model back from a
        // peer.
        WorkerState? worker = adapter is { Connection.Worker.Runtime.HasBegun: false } ? WorkerMetadata.Read(file) : null;
        SavedOptimizer? saved = optimizer is null ? null : new(optimizer, net);
        TorchTensors.CheckRandom(file);
        file.Load([.. TorchTensors.Of(net), .. saved?.Check(file) ?? [], TorchTensors.Random()]);
        saved?.FinishLoading(loadsRates: adapter?.AcceptLoadedRates(optimizer!) ?? true);
        if (worker is not null)
            adapter!.Connection.Worker.ImportState(worker);
        adapter?.WeightsLoaded();
        return file.Notes;
    }
}
