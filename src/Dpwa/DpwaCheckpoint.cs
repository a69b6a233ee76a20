using System.Runtime.InteropServices;
using Dpwa.Checkpoints;

namespace Dpwa;

/// <summary>Saves a worker's parameters and training state to a checkpoint file, and loads them to resume training.</summary>
/// <remarks>
/// <para>
/// A checkpoint is a safetensors file, so other tools can read its tensors. It contains a SHA-256 checksum, and a damaged
/// file is rejected. Saving is atomic: an existing file is replaced only after the new one has been flushed to disk. A
/// worker without peers resumes bit for bit.
/// </para>
/// <para>
/// Save between <c>UpdateWait</c> and the next <c>UpdateSend</c>. For a TorchSharp model and its optimizer, use
/// <c>Dpwa.TorchSharp.TorchCheckpoint</c>.
/// </para>
/// </remarks>
public static class DpwaCheckpoint
{
    /// <summary>Saves a flat parameter vector and the worker's training state.</summary>
    /// <param name="path">The path of the checkpoint. Missing folders are created.</param>
    /// <param name="connection">The worker's connection.</param>
    /// <param name="parameters">The worker's parameters.</param>
    /// <param name="notes">Your own metadata, such as the epoch. Keys that start with <c>dpwa.</c> are reserved.</param>
    /// <exception cref="ArgumentException">A note has a reserved key or a null value.</exception>
    /// <exception cref="DpwaCheckpointException">The file cannot be written. An existing file is unchanged.</exception>
    public static void Save(
        string path, DpwaConnection connection, ReadOnlyMemory<float> parameters, IReadOnlyDictionary<string, string>? notes = null)
    {
        ArgumentNullException.ThrowIfNull(connection);
        CheckpointFile.Write(path, [Flat(MemoryMarshal.AsMemory(parameters))], connection.Worker.Checkpoints.Metadata(), notes);
    }

    /// <summary>Saves the connection's parameter set and the worker's training state. It first recovers from a NaN.</summary>
    /// <inheritdoc cref="Save(string, DpwaConnection, ReadOnlyMemory{float}, IReadOnlyDictionary{string, string})"
    /// path="/*[not(self::summary or @name='parameters')]"/>
    /// <exception cref="InvalidOperationException">The connection has no parameter set.</exception>
    public static void Save(string path, DpwaConnection connection, IReadOnlyDictionary<string, string>? notes = null)
    {
        IParameterSet set = SetOf(connection);
        connection.Worker.RestoreIfNotFinite();
        Dictionary<string, string> metadata = connection.Worker.Checkpoints.Metadata();
        set.Load();
        CheckpointFile.Write(path, LiveTensor.Of(set), metadata, notes);
    }

    /// <summary>Loads a checkpoint into a flat parameter vector.</summary>
    /// <remarks>
    /// Before the first <c>UpdateSend</c>, this resumes training: the worker's clock and progress are restored too. After
    /// it, only the parameters are rolled back, and the worker keeps its clock.
    /// </remarks>
    /// <param name="path">The path of the checkpoint.</param>
    /// <param name="connection">The worker's connection.</param>
    /// <param name="parameters">Receives the parameters. It must have the same length as the saved vector.</param>
    /// <returns>The notes that were saved with the checkpoint.</returns>
    /// <exception cref="DpwaCheckpointException">
    /// The file does not exist, is damaged or belongs to a different model. Nothing was changed, unless a read error occurred
    /// after the file had been verified. In that case, <see cref="DpwaException.IsTransient"/> is true.
    /// </exception>
    public static IReadOnlyDictionary<string, string> Load(string path, DpwaConnection connection, Memory<float> parameters)
    {
        ArgumentNullException.ThrowIfNull(connection);
        return Load(path, connection, [Flat(parameters)]);
    }

    /// <summary>Loads a checkpoint into the connection's parameter set.</summary>
    /// <inheritdoc cref="Load(string, DpwaConnection, Memory{float})" path="/*[not(self::summary or @name='parameters')]"/>
    /// <exception cref="InvalidOperationException">The connection has no parameter set.</exception>
    public static IReadOnlyDictionary<string, string> Load(string path, DpwaConnection connection)
    {
        IParameterSet set = SetOf(connection);

        // A set that stages its tensors only allocates their host memory in Load.
        set.Load();
        IReadOnlyDictionary<string, string> notes = Load(path, connection, [.. LiveTensor.Of(set)]);
        set.Store();
        return notes;
    }

    /// <summary>Loads only a flat vector, from a checkpoint or from the file of <c>dpwa pull</c>, of a relay or of a rescue.</summary>
    /// <exception cref="DpwaCheckpointException">The file is missing, is damaged or belongs to a different model.</exception>
    public static void LoadWeights(string path, Memory<float> parameters)
    {
        using var file = new CheckpointFile(path);
        file.Load([Flat(parameters)]);
    }

    /// <summary>Loads only a parameter set, from a checkpoint or from the file of <c>dpwa pull</c>, of a relay or of a rescue.</summary>
    /// <exception cref="DpwaCheckpointException">The file is missing, is damaged or belongs to a different model.</exception>
    public static void LoadWeights(string path, IParameterSet parameters)
    {
        ArgumentNullException.ThrowIfNull(parameters);
        using var file = new CheckpointFile(path);
        parameters.Load();
        file.Load([.. LiveTensor.Of(parameters)]);
        parameters.Store();
    }

    private static IReadOnlyDictionary<string, string> Load(string path, DpwaConnection connection, LiveTensor[] tensors)
    {
        using var file = new CheckpointFile(path);
        bool hasResumed = connection.Worker.Checkpoints.Import(file, () => file.Load(tensors));
        if (!hasResumed)
            connection.WeightsLoaded();
        return file.Notes;
    }

    private static IParameterSet SetOf(DpwaConnection connection)
    {
        ArgumentNullException.ThrowIfNull(connection);
        return connection.ParameterSet
            ?? throw new InvalidOperationException(
                "This connection was created without a parameter set. Use the overload that takes the parameters.");
    }

    private static LiveTensor Flat(Memory<float> parameters)
    {
        return new(new("parameters", StoredType.F32, [parameters.Length]), Copy, Copy);

        void Copy(CopyElements copy)
        {
            // A span of bytes cannot be longer than 2 GiB.
            const int piece = 1 << 28;
            for (Span<float> left = parameters.Span; !left.IsEmpty; left = left[Math.Min(piece, left.Length)..])
                copy(MemoryMarshal.AsBytes(left[..Math.Min(piece, left.Length)]));
        }
    }
}
