using System.Runtime.InteropServices;
using Dpwa.Checkpoints;
using Dpwa.Replicas;

namespace Dpwa;

/// <summary>
/// Saves a worker and its parameters to a file, and restores them. Without peers, training then continues bit for bit
/// as if it had not been interrupted. The file is in the safetensors format, so Python can read the tensors. It
/// contains its SHA-256 checksum and is rejected if it is damaged. It replaces an earlier file only when it is complete
/// and on the disk, so a crash or a full disk never leaves a broken one.
/// </summary>
/// <remarks>
/// For TorchSharp models and their optimizers, use <c>Dpwa.TorchSharp.TorchCheckpoint</c>. Save between
/// <c>UpdateWait</c> and the next <c>UpdateSend</c>.
/// </remarks>
public static class DpwaCheckpoint
{
    /// <summary>Saves a worker with a flat vector of parameters.</summary>
    /// <param name="path">The file. Missing folders are created.</param>
    /// <param name="connection">The worker.</param>
    /// <param name="parameters">The worker's parameters.</param>
    /// <param name="notes">Your own texts by name, such as the epoch. Names that start with <c>dpwa.</c> are
    /// reserved.</param>
    /// <exception cref="ArgumentException">A note has a reserved name or no text.</exception>
    /// <exception cref="DpwaCheckpointException">The file cannot be written. An earlier one is unchanged.</exception>
    public static void Save(
        string path, DpwaConnection connection, ReadOnlyMemory<float> parameters, IReadOnlyDictionary<string, string>? notes = null)
    {
        ArgumentNullException.ThrowIfNull(connection);
        CheckpointFile.Write(path, [Flat(MemoryMarshal.AsMemory(parameters))], WorkerTexts.Of(connection.ExportState()), notes);
    }

    /// <summary>Saves a worker with its parameter set.</summary>
    /// <param name="path">The file. Missing folders are created.</param>
    /// <param name="connection">The worker.</param>
    /// <param name="notes">Your own texts by name, such as the epoch. Names that start with <c>dpwa.</c> are
    /// reserved.</param>
    /// <exception cref="ArgumentException">A note has a reserved name or no text.</exception>
    /// <exception cref="InvalidOperationException">The connection has no parameter set.</exception>
    /// <exception cref="DpwaCheckpointException">The file cannot be written. An earlier one is unchanged.</exception>
    public static void Save(string path, DpwaConnection connection, IReadOnlyDictionary<string, string>? notes = null)
    {
        IParameterSet set = SetOf(connection);
        WorkerState state = connection.ExportState();
        set.Load();
        CheckpointFile.Write(path, LiveTensor.Of(set), WorkerTexts.Of(state), notes);
    }

    /// <summary>
    /// Loads a file of
    /// <see cref="Save(string, DpwaConnection, ReadOnlyMemory{float}, IReadOnlyDictionary{string, string})"/>, and returns
    /// the notes. Before the worker's first <c>UpdateSend</c>, it resumes with its saved state. Later, the parameters roll back,
    /// and the worker keeps its clock.
    /// </summary>
    /// <param name="path">The file.</param>
    /// <param name="connection">The worker.</param>
    /// <param name="parameters">Receives the parameters; its length must be that of the saved ones.</param>
    /// <exception cref="DpwaCheckpointException">The file does not exist, is damaged or does not fit. Nothing was
    /// changed, unless the disk failed after the file had been verified;
    /// <see cref="DpwaCheckpointException.IsTransient"/> is true then.</exception>
    public static IReadOnlyDictionary<string, string> Load(string path, DpwaConnection connection, Memory<float> parameters)
    {
        ArgumentNullException.ThrowIfNull(connection);
        return Load(path, connection, [Flat(parameters)]);
    }

    /// <summary>
    /// Loads a worker with its parameter set, to resume or to roll back as with a vector. Returns the notes.
    /// </summary>
    /// <param name="path">The file.</param>
    /// <param name="connection">The worker.</param>
    /// <exception cref="DpwaCheckpointException">The file does not exist, is damaged or belongs to another model.
    /// Nothing was changed, unless the disk failed after the file had been verified;
    /// <see cref="DpwaCheckpointException.IsTransient"/> is true then.</exception>
    /// <exception cref="InvalidOperationException">The connection has no parameter set.</exception>
    public static IReadOnlyDictionary<string, string> Load(string path, DpwaConnection connection)
    {
        IParameterSet set = SetOf(connection);

        // A set that copies its tensors finds their memory in Load.
        set.Load();
        IReadOnlyDictionary<string, string> notes = Load(path, connection, [.. LiveTensor.Of(set)]);
        set.Store();
        return notes;
    }

    private static IReadOnlyDictionary<string, string> Load(string path, DpwaConnection connection, LiveTensor[] tensors)
    {
        using var file = new CheckpointFile(path);
        WorkerState? state = connection.HasBegun ? null : WorkerTexts.Read(file);
        file.Load(tensors);
        if (state is null)
            connection.WeightsLoaded();
        else
            connection.ImportState(state);
        return file.Notes;
    }

    private static IParameterSet SetOf(DpwaConnection connection)
    {
        ArgumentNullException.ThrowIfNull(connection);
        return connection.ParameterSet
            ?? throw new InvalidOperationException("This connection has no parameter set: use the overload that takes the parameters.");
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
