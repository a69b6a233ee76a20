using System.Globalization;
using System.Text;
using Dpwa.Membership;
using Dpwa.Reconciliation;
using Dpwa.Storage;

namespace Dpwa.FinalMerge;

/// <summary>
/// Makes sure that a file is never replaced by a model of the same run with less progress, as after a partition or a resume. A locked,
/// hidden note beside it describes the model. A worker whose model is no better saves under another name.
/// </summary>
/// <remarks>
/// The program first writes its model to the path from <see cref="TemporaryFor"/>. <see cref="Claim"/> then locks the
/// note, compares the models, and moves the new one into place or beside the old one. The note is named
/// <c>.NAME.dpwa</c>, and has five numbers: the ID of the run, and the nonce, the progress, the number of workers and the
/// samples of the model.
/// </remarks>
/// <param name="worker">The name of this worker.</param>
/// <param name="run">The ID of its run.</param>
/// <param name="hasMetNobody">Whether this worker has met none of its peers, so that a file without a note may be their model.</param>
/// <param name="needsNote">Returns true if another model of this run may follow.</param>
/// <param name="pause">Waits a moment.</param>
internal sealed class ResultFile(string worker, uint run, bool hasMetNobody, Func<bool> needsNote, Action pause)
{
    /// <summary>The number of attempts to lock the note, after which the model is saved without it.</summary>
    private const int MaxLockAttempts = 500;

    private readonly List<string> _notes = [];
    private readonly string _unique = $"{Guid.NewGuid():N}"[..8];

    /// <summary>
    /// Returns the path to write to first. It ends with the whole name, because libraries choose the format by its suffixes. An existing
    /// folder may be a mount point, so the path is inside it. <c>torch.save</c> refuses a name whose only dot is its first character.
    /// </summary>
    public string TemporaryFor(string path) => Directory.Exists(path)
        ? Path.Combine(FullPath(path), $".saving-{_unique}-{worker}")
        : Path.Combine(FolderOf(path), $".saving.{_unique}-{worker}-{NameOf(path)}");

    /// <summary>Moves a model to a path, whatever that holds.</summary>
    public static void Replace(string path, string written)
    {
        Flush(written);
        Move(written, path);
    }

    /// <summary>Moves a model to a path, or beside a model there that may be better. Returns where it is.</summary>
    /// <param name="path">The file or folder of the final model.</param>
    /// <param name="written">The file or folder to move there under the lock.</param>
    /// <param name="id">The model.</param>
    /// <param name="samples">The samples that it contains; 0 if they are not counted.</param>
    public string Claim(string path, string written, FinalId id, long samples = 0)
    {
        Flush(written);
        using FileStream? note = TryLock(path);
        if (MayHoldBetterModel(path, written, note, id, samples))
        {
            string beside = PathBeside(path);
            Move(written, beside);
            return beside;
        }

        Move(written, path);
        if (note is not null)
            Write(note, id, samples);
        return path;
    }

    /// <summary>Removes the notes if all workers have accepted the model by now, as they usually do soon after the save.</summary>
    public void Close()
    {
        if (needsNote())
            return;
        foreach (string note in _notes)
            BestEffort.Delete(note);
    }

    private bool MayHoldBetterModel(string path, string written, FileStream? note, FinalId id, long samples)
    {
        SavedModel? saved = Read(note);
        if (saved?.Run == run)
        {
            // With per-worker data sets, the progress counts all of them alike, however small they are.
            bool areUnfinished = saved.IsUnfinished && !id.IsComplete;
            if (areUnfinished && saved.Samples > 0 && saved.Samples != samples)
                return saved.Samples > samples;

            // In a tie, the file stays, unless the program saves the same final model again.
            ProgressKey inFile = id.Progress with { Amount = saved.Amount, MergedWorkers = saved.Workers };
            return saved.Nonce == id.Nonce ? inFile.IsAheadOf(id.Progress) : !id.Progress.IsAheadOf(inFile);
        }

        // A worker that continues a run alone may not know its ID, but can replace its unfinished model.
        if (saved is { IsUnfinished: true })
        {
            ProgressKey inFile = id.Progress with { Amount = saved.Amount };
            if (!inFile.IsAheadOf(id.Progress))
                return false;
        }

        return hasMetNobody && ReplacesModel(written, path);
    }

    private string PathBeside(string path) => Directory.Exists(path)
        ? Path.Combine(path, $"model.{worker}")
        : Path.Combine(FolderOf(path), NameOf(path).Insert(StartOfSuffixes(NameOf(path)), $".{worker}"));

    /// <summary>A suffix begins with a letter, so <c>llama-3.1.weights.h5</c> has two.</summary>
    private static int StartOfSuffixes(string name)
    {
        for (int i = 1; i < name.Length - 1; i++)
        {
            if (name[i] == '.' && char.IsLetter(name[i + 1]))
                return i;
        }

        return name.Length;
    }

    private static string FullPath(string path) => Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));

    private static string FolderOf(string path) => Path.GetDirectoryName(FullPath(path)) ?? "";

    private static string NameOf(string path) => Path.GetFileName(FullPath(path));

    /// <summary>Returns true if moving a file or folder would overwrite weights; otherwise, false.</summary>
    private static bool ReplacesModel(string from, string to)
    {
        if (File.Exists(to))
            return true;
        return EntriesOf(from).Where(MayHoldWeights).Any(entry => ReplacesModel(entry, Path.Combine(to, Path.GetFileName(entry))));
    }

    /// <summary>Weights can have any name, so this excludes the model cards, configurations and tokenizers instead.</summary>
    private static bool MayHoldWeights(string entry) =>
        Path.GetExtension(entry) is not (".md" or ".txt" or ".json" or ".yaml" or ".jinja" or ".model" or ".py")
        && Path.GetFileName(entry) != "training_args.bin";

    private static string[] EntriesOf(string path) => Directory.Exists(path) ? Directory.GetFileSystemEntries(path) : [];

    /// <summary>Flushes a file or a whole folder. Mounted buckets may not support that, so only lost data are an error.</summary>
    private static void Flush(string path)
    {
        const int ioError = 5;
        const int diskFull = 28;
        foreach (string entry in EntriesOf(path))
            Flush(entry);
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
        string folder = FolderOf(path);
        string file = Path.Combine(folder, $".{NameOf(path)}.dpwa");
        for (int attempt = 0; attempt < MaxLockAttempts; attempt++)
        {
            if (!needsNote() && !File.Exists(file))
                return null;
            try
            {
                Directory.CreateDirectory(folder);
                return new FileStream(file, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None, bufferSize: 0);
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

    /// <summary>Returns the model that a note describes; null if the note is missing, empty or damaged.</summary>
    private static SavedModel? Read(FileStream? note)
    {
        using var reader = new StreamReader(note ?? Stream.Null, leaveOpen: true);
        string[] words = reader.ReadToEnd().Split(' ');
        _ = long.TryParse(words.ElementAtOrDefault(4), out long samples);
        if (words.Length >= 4
            && uint.TryParse(words[0], out uint savedRun)
            && uint.TryParse(words[1], out uint nonce)
            && double.TryParse(words[2], CultureInfo.InvariantCulture, out double amount)
            && int.TryParse(words[3], out int workers))
            return new SavedModel(savedRun, nonce, amount, workers, samples);
        return null;
    }

    private void Write(FileStream note, FinalId id, long samples)
    {
        _notes.Add(note.Name);
        note.SetLength(0);
        note.Write(Encoding.ASCII.GetBytes(FormattableString.Invariant($"{run} {id.Nonce} {id.Amount} {id.Workers} {samples}")));
    }

    /// <summary>The content of a note: the ID of a run, and the <see cref="FinalId"/> and the samples of its model.</summary>
    private sealed record SavedModel(uint Run, uint Nonce, double Amount, int Workers, long Samples)
    {
        /// <summary>With a plan, the amount is the share of it that the model contains.</summary>
        public bool IsUnfinished => Amount < 1;
    }
}
