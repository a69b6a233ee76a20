using System.Globalization;
using Dpwa.Cluster.Membership;
using Dpwa.Storage;

namespace Dpwa.Run.Ending;

/// <summary>
/// Arbitrates the path of the final model, which two workers may try to save after a partition. A locked, hidden file next
/// to it records the run and the seal. The model with the greater seal keeps the path, and a worker with a lesser one saves
/// under another name.
/// </summary>
/// <param name="worker">The name of this worker.</param>
/// <param name="run">The ID of its run.</param>
/// <param name="seal">Its final model.</param>
/// <param name="pause">Waits a moment.</param>
internal sealed class ResultFile(string worker, uint run, Seal seal, Action pause)
{
    private const int MaxLockAttempts = 500;

    private readonly List<string> _notes = [];

    /// <summary>
    /// Returns true if some worker of the run lacks this seal and may save a different one. If not, no hidden file is needed.
    /// </summary>
    public required Func<bool> MayHaveRival { get; init; }

    /// <summary>Whether this worker has met none of its peers, so that an existing file may be their model.</summary>
    public bool HasMetNobody { get; init; }

    /// <summary>
    /// Returns the path to write to first. It keeps the extension, because libraries choose the format by it. An existing folder may be a
    /// mount point, so the path is inside it.
    /// </summary>
    public string TemporaryFor(string path) => Directory.Exists(path)
        ? Path.Combine(Whole(path), $".saving-{seal.Nonce:x8}-{worker}")
        : Sibling(path, $".{Path.GetFileNameWithoutExtension(Whole(path))}.{seal.Nonce:x8}-{worker}");

    /// <summary>Moves a model to a path, or beside a model there that may be better. Returns where it is.</summary>
    /// <param name="path">The file or folder of the final model.</param>
    /// <param name="written">The file or folder to move there under the lock.</param>
    public string Claim(string path, string written)
    {
        Flush(written);
        using FileStream? note = TryLock(path);
        Seal? theirs = note is null ? null : ReadSeal(note);
        bool isKept = theirs is null ? HasMetNobody && ReplacesModel(written, path) : theirs > seal;
        string chosen = !isKept ? path
            : Directory.Exists(path) ? Path.Combine(path, $"model.{worker}")
            : Sibling(path, $"{Path.GetFileNameWithoutExtension(path)}.{worker}");
        Move(written, chosen);
        if (note is not null && !isKept)
            WriteSeal(note);
        return chosen;
    }

    /// <summary>Removes the hidden files if all workers have accepted the seal by now, as they usually do soon after the save.</summary>
    public void Close()
    {
        if (!MayHaveRival())
            _notes.ForEach(BestEffort.Delete);
    }

    private static string Whole(string path) => Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));

    private static string FolderOf(string path) => Path.GetDirectoryName(Whole(path)) ?? "";

    private static string Sibling(string path, string stem) => Path.Combine(FolderOf(path), stem + Path.GetExtension(Whole(path)));

    /// <summary>
    /// Returns true if a move would overwrite weights. Those have any name, so the model cards, configurations and tokenizers that
    /// programs write early are listed instead.
    /// </summary>
    private static bool ReplacesModel(string from, string to) => File.Exists(to) || EntriesOf(from).Any(entry =>
        Path.GetExtension(entry) is not (".md" or ".txt" or ".json" or ".yaml" or ".jinja" or ".model" or ".py")
        && Path.GetFileName(entry) is not "training_args.bin" and var name && ReplacesModel(entry, Path.Combine(to, name)));

    private static string[] EntriesOf(string path) => Directory.Exists(path) ? Directory.GetFileSystemEntries(path) : [];

    /// <summary>Flushes a file or a whole folder. Mounted buckets may not support that, so only lost data are an error.</summary>
    private static void Flush(string path)
    {
        const int ioError = 5, diskFull = 28;
        Array.ForEach(EntriesOf(path), Flush);
        if (DurableFile.Flush(path) is ioError or diskFull)
            throw new IOException($"Cannot write {path}: the disk is full or has failed.");
    }

    /// <summary>Moves a file or folder. An existing folder keeps its other entries, such as checkpoints.</summary>
    private static void Move(string from, string to)
    {
        if (!Directory.Exists(from))
        {
            File.Move(from, to, overwrite: true);
        }
        else if (!Directory.Exists(to))
        {
            Directory.Move(from, to);
        }
        else
        {
            foreach (string entry in EntriesOf(from))
                Move(entry, Path.Combine(to, Path.GetFileName(entry)));
            Directory.Delete(from);
        }

        _ = DurableFile.Flush(FolderOf(to));
    }

    /// <summary>Returns the hidden file, locked; null if there is none or it cannot be used, which must not prevent the saving.</summary>
    private FileStream? TryLock(string path)
    {
        string folder = FolderOf(path), file = Path.Combine(folder, $".{Path.GetFileName(Whole(path))}.dpwa");
        for (int attempt = 0; attempt < MaxLockAttempts && (MayHaveRival() || File.Exists(file)); attempt++)
        {
            try
            {
                Directory.CreateDirectory(folder);
                return new(file, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None, bufferSize: 0);
            }
            catch (IOException) when (File.Exists(file))
            {
                pause();
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                break;
            }
        }

        return null;
    }

    /// <summary>Returns the seal of the saved model if that belongs to this run; otherwise, null.</summary>
    private Seal? ReadSeal(FileStream note)
    {
        using var reader = new StreamReader(note, leaveOpen: true);
        double[] numbers =
            [.. reader.ReadToEnd().Split(' ').Select(word => double.TryParse(word, CultureInfo.InvariantCulture, out double x) ? x : 0)];
        return numbers is [var id, var progress, var workers, var collector, var nonce] && id == run
            ? new(progress, (int)workers, (int)collector, (uint)nonce, EndsRun: false)
            : null;
    }

    private void WriteSeal(FileStream note)
    {
        _notes.Add(note.Name);
        note.SetLength(0);
        using var writer = new StreamWriter(note, leaveOpen: true);
        writer.Write(
            string.Create(CultureInfo.InvariantCulture, $"{run} {seal.Progress:R} {seal.Contributors} {seal.MergeCollector} {seal.Nonce}"));
    }
}
