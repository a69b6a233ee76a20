using Dpwa.Checkpoints;
using Dpwa.Monitoring;
using Dpwa.Tensors.Selection;
using Dpwa.TorchSharp.Binding;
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
/// if (File.Exists("checkpoint.safetensors"))
///     TorchCheckpoint.Load("checkpoint.safetensors", training);
///
/// // Later, between two steps:
/// if (training.IsMain)
///     TorchCheckpoint.Save("checkpoint.safetensors", training);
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
        IReadOnlyDictionary<string, string>? notes = null) => Write(path, net, optimizer is null ? [] : [optimizer], adapter, notes);

    /// <summary>Saves the models, optimizers and moving averages of a training, and the progress of its run.</summary>
    /// <remarks>The file stays as it is if a peer has saved more steps there, or this worker is canceled before its first.</remarks>
    /// <param name="training">The training.</param>
    /// <inheritdoc cref="Save(string, nn.Module, OptimizerHelper, DpwaTorchAdapter, IReadOnlyDictionary{string, string})"
    /// path="/*[self::exception or @name='path' or @name='notes']"/>
    public static void Save(string path, DpwaTraining training, IReadOnlyDictionary<string, string>? notes = null)
    {
        ArgumentNullException.ThrowIfNull(training);
        if (training is not { IsCanceled: true, StepsTaken: 0 })
            Write(path, training.Net, training.Optimizers, training.Adapter, notes);
    }

    /// <summary>Resumes a training. Call it before you read the epoch or a batch; a later call only rolls the weights back.</summary>
    /// <param name="training">The training.</param>
    /// <inheritdoc cref="Load(string, nn.Module, OptimizerHelper, DpwaTorchAdapter)"
    /// path="/*[self::exception or self::returns or @name='path']"/>
    public static IReadOnlyDictionary<string, string> Load(string path, DpwaTraining training)
    {
        ArgumentNullException.ThrowIfNull(training);
        return Read(path, training.Net, training.Optimizers, training.Adapter);
    }

    /// <summary>
    /// Loads a checkpoint into a model and an optimizer of the same kind as the saved ones. The model's tensors are
    /// overwritten in place. Without an optimizer and an adapter, it is the same as <c>LoadWeights</c>.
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
        if (optimizer is null && adapter is null)
            return LoadWeights(path, net);
        return Read(path, net, optimizer is null ? [] : [optimizer], adapter);
    }

    /// <summary>Loads only a model, from a checkpoint or from the file of <c>dpwa pull</c>, of a relay or of a rescue.</summary>
    /// <remarks>
    /// Except for checkpoints, these files lack frozen parameters and the buffers that workers do not exchange, which keep their values.
    /// So create the model as the training did, with the same element types. The file may come from any Dpwa program.
    /// </remarks>
    /// <param name="path">The safetensors file. Its checksum is verified.</param>
    /// <param name="net">The model to load into.</param>
    /// <param name="movingAverage">true to load the <see cref="MovingAverage"/> of the weights instead of the weights.</param>
    /// <param name="strict">false to accept a file that lacks trainable parameters or running statistics of the model.</param>
    /// <returns>The file's metadata, without Dpwa's own.</returns>
    /// <exception cref="DpwaCheckpointException">The file is missing, is damaged or does not fit. Nothing was changed.</exception>
    public static IReadOnlyDictionary<string, string> LoadWeights(
        string path, nn.Module net, bool movingAverage = false, bool strict = true)
    {
        ArgumentNullException.ThrowIfNull(net);
        using var file = new CheckpointFile(path);
        (string Name, Tensor Tensor, TensorKind Kind)[] all = [.. ModuleTensors.Of(net).DistinctBy(one => one.Name)];
        ListedTensor[] model = [.. all.Select(one => ModuleTensors.Describe(one.Name, one.Tensor, one.Kind))];
        WeightsFile.Load(file, model, index => TorchTensors.Named(all[index].Name, all[index].Tensor), movingAverage, strict);
        return file.Notes;
    }

    /// <summary>Loads only the models of a training that had several.</summary>
    /// <param name="nets">The models, in the same order as in the training.</param>
    /// <inheritdoc cref="LoadWeights(string, nn.Module, bool, bool)" path="/*[not(self::summary or @name='net')]"/>
    public static IReadOnlyDictionary<string, string> LoadWeights(
        string path, IReadOnlyList<nn.Module> nets, bool movingAverage = false, bool strict = true) =>
        LoadWeights(path, ModuleTensors.Combine(nets), movingAverage, strict);

    private static void Write(
        string path, nn.Module net, OptimizerHelper[] optimizers, DpwaTorchAdapter? adapter, IReadOnlyDictionary<string, string>? notes)
    {
        ArgumentNullException.ThrowIfNull(net);
        adapter?.Worker.RestoreIfNotFinite();
        Dictionary<string, string>? worker = adapter switch
        {
            null => [],
            { WorldSize: 1 } => adapter.Worker.Checkpoints.Metadata(),
            _ => adapter.Worker.Checkpoints.MetadataForSharedFile(path),
        };
        if (worker is null)
        {
            adapter!.Worker.Log.KeepsLaterCheckpoint(path);
            return;
        }

        SavedOptimizer[] saved = [.. optimizers.Select((optimizer, index) => new SavedOptimizer(optimizer, net, index))];
        LiveTensor[] tensors = [.. WeightsOf(net, adapter), .. saved.SelectMany(one => one.Tensors), TorchTensors.Random()];
        CheckpointFile.Write(path, tensors, [.. worker, .. saved.SelectMany(one => one.Texts)], notes);
    }

    private static IReadOnlyDictionary<string, string> Read(
        string path, nn.Module net, OptimizerHelper[] optimizers, DpwaTorchAdapter? adapter)
    {
        ArgumentNullException.ThrowIfNull(net);
        using var file = new CheckpointFile(path);
        if (adapter is null)
            LoadTensors();
        else
            adapter.Worker.Checkpoints.Import(file, LoadTensors);
        adapter?.WeightsLoaded();
        return file.Notes;

        void LoadTensors()
        {
            SavedOptimizer[] saved = [.. optimizers.Select((optimizer, index) => new SavedOptimizer(optimizer, net, index))];
            TorchTensors.CheckRandom(file);
            file.Load([.. WeightsOf(net, adapter), .. saved.SelectMany(one => one.Check(file)), TorchTensors.Random()]);
            foreach ((SavedOptimizer one, OptimizerHelper optimizer) in saved.Zip(optimizers))
                one.FinishLoading(loadsRates: adapter?.AcceptLoadedRates(optimizer) ?? true);
        }
    }

    private static IEnumerable<LiveTensor> WeightsOf(nn.Module net, DpwaTorchAdapter? adapter) => TorchTensors.Of(net)
        .UnionBy(adapter?.Averages.Select(one => TorchTensors.Named(one.Name, one.Tensor)) ?? [], tensor => tensor.Stored.Name);
}
