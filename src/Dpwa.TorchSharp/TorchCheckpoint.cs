using Dpwa.Checkpoints;
using Dpwa.Replicas;
using Dpwa.TorchSharp.Checkpoints;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>
/// Saves a model, its optimizer, its worker's state and torch's random state in one file, and loads them to resume
/// training. Without peers, training resumes bit for bit. <see cref="DpwaCheckpoint"/> describes the format; the
/// model's tensors have their <c>state_dict()</c> names and types.
/// </summary>
/// <remarks>
/// Save and load between <c>UpdateWait</c> and the next <c>UpdateSend</c>, on the thread that trains. Restore
/// learning-rate schedulers and the order of the data yourself; keep what they need, such as the epoch, in the notes.
/// The random state of GPUs is not saved, because TorchSharp has no access to it.
/// </remarks>
public static class TorchCheckpoint
{
    /// <summary>Saves to a file. An existing file is replaced only after the new one is completely on disk.</summary>
    /// <param name="path">The path of the file. Missing folders are created.</param>
    /// <param name="net">The model. All parameters and buffers are saved, including those that are not
    /// exchanged.</param>
    /// <param name="optimizer">The model's optimizer, saved with the options of its groups; null to save none.</param>
    /// <param name="adapter">The worker, to save its clock, round and push-sum weight; null to save none of
    /// them.</param>
    /// <param name="notes">Your own texts by name, such as the epoch. Names that begin with <c>dpwa.</c> are
    /// reserved.</param>
    /// <exception cref="ArgumentException">A tensor cannot be stored because it is complex, sparse or without values,
    /// or a name is used twice.</exception>
    /// <exception cref="DpwaCheckpointException">The file cannot be written. An existing file is unchanged.</exception>
    public static void Save(
        string path, nn.Module net, OptimizerHelper? optimizer = null, DpwaTorchAdapter? adapter = null,
        IReadOnlyDictionary<string, string>? notes = null)
    {
        ArgumentNullException.ThrowIfNull(net);
        Dictionary<string, string> worker = adapter is null ? [] : WorkerTexts.Of(adapter.Connection.ExportState());
        SavedOptimizer? saved = optimizer is null ? null : new(optimizer, net);
        LiveTensor[] tensors = [.. TorchTensors.Of(net), .. saved?.Tensors ?? [], TorchTensors.Random()];
        CheckpointFile.Write(path, tensors, [.. worker, .. saved?.Texts ?? []], notes);
    }

    /// <summary>
    /// Loads a file from <see cref="Save"/> into a model and an optimizer of the same kind, in place: no tensor of the
    /// model is replaced. Returns the notes.
    /// </summary>
    /// <param name="path">The file.</param>
    /// <param name="net">The model to load into.</param>
    /// <param name="optimizer">The optimizer to load into; null if none was saved. Its options, such as the learning
    /// rate, are loaded too.</param>
    /// <param name="adapter">The worker of the model; null if there is none. Before its first <c>UpdateSend</c>, it resumes
    /// with its saved state. Later, the model rolls back, and the worker keeps its clock.</param>
    /// <exception cref="DpwaCheckpointException">The file is missing, damaged, or does not fit; the message names every
    /// tensor that differs. Nothing was changed.</exception>
    public static IReadOnlyDictionary<string, string> Load(
        string path, nn.Module net, OptimizerHelper? optimizer = null, DpwaTorchAdapter? adapter = null)
    {
        ArgumentNullException.ThrowIfNull(net);
        using var file = new CheckpointFile(path);

        // With an earlier clock, a worker that rolls back would take over the model that it has just left.
        WorkerState? worker = adapter is { Connection.HasBegun: false } ? WorkerTexts.Read(file) : null;
        SavedOptimizer? saved = optimizer is null ? null : new(optimizer, net);
        TorchTensors.CheckRandom(file);
        file.Load([.. TorchTensors.Of(net), .. saved?.Check(file) ?? [], TorchTensors.Random()]);
        saved?.FinishLoading();
        if (worker is not null)
            adapter!.Connection.ImportState(worker);
        adapter?.WeightsLoaded();
        return file.Notes;
    }

    /// <summary>
    /// Loads only the model, for evaluation or inference, and skips everything else in the file. Returns the notes.
    /// If the model has an adapter, call <see cref="DpwaTorchAdapter.WeightsLoaded"/> afterwards.
    /// </summary>
    /// <param name="path">The file.</param>
    /// <param name="net">The model to load into.</param>
    /// <exception cref="DpwaCheckpointException">The file is missing, damaged, or of another model. Nothing was
    /// changed.</exception>
    public static IReadOnlyDictionary<string, string> LoadModel(string path, nn.Module net)
    {
        ArgumentNullException.ThrowIfNull(net);
        using var file = new CheckpointFile(path);
        file.Load([.. TorchTensors.Of(net)], skipsReserved: true);
        return file.Notes;
    }
}
