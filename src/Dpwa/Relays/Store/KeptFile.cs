using Dpwa.Checkpoints;
using Dpwa.StateTransfer;
using Dpwa.Storage;

namespace Dpwa.Relays.Store;

/// <summary>The checkpoint of a relay, and the one before it in case that gets damaged. At any moment, one of them is complete.</summary>
internal sealed class KeptFile(string path)
{
    public string Newest => path;

    public string Previous { get; } = Path.ChangeExtension(path, ".previous.safetensors");

    public bool Exists => File.Exists(Newest) || File.Exists(Previous);

    /// <summary>Whether there have been files, and all of them were found damaged.</summary>
    public bool IsLost => !Exists && (WasNewestDamaged || File.Exists(DamagedPathOf(Previous)));

    /// <summary>The time of the last save, if a file <see cref="Exists"/>.</summary>
    public DateTimeOffset SavedAt => WriteTimeOf(File.Exists(Newest) ? Newest : Previous);

    public bool WasNewestDamaged => File.Exists(DamagedPathOf(Newest));

    /// <summary>Reads only the header of the newest file that has a valid one. Returns null if none has. It changes no file.</summary>
    public KeptRun? TryDescribe() => TryDescribe(Newest) ?? TryDescribe(Previous);

    /// <summary>Loads a file into the memory that a function provides. A damaged one is renamed, so that it replaces no good one.</summary>
    /// <exception cref="DpwaCheckpointException">The file is damaged, or cannot be read.</exception>
    public static void Load(string path, Func<Manifest, PassiveCopy> memoryFor)
    {
        using CheckpointFile file = Open(path);
        var run = KeptRun.Of(file);
        PassiveCopy copy = memoryFor(run.Manifest);
        file.Load([.. LiveTensor.Of(copy.Memory)]);
        copy.Publish(run.Manifest, run.Info, run.Ledger, run.WeightsTime ?? WriteTimeOf(path));
    }

    /// <summary>Writes a copy while messages change it. The ledger is taken first, so the weights have at least what it counts.</summary>
    /// <exception cref="DpwaCheckpointException">The file cannot be written.</exception>
    public void Save(PassiveCopy copy)
    {
        KeptRun run = copy.Run;

        // Moving first frees the space of the oldest file.
        BestEffort.Run(() => File.Move(path, Previous, overwrite: true));
        CheckpointFile.Write(path, LiveTensor.Of(copy.Memory), [run.ToMetadata()], mode: DurableFile.OwnerOnly);
    }

    private static DateTimeOffset WriteTimeOf(string path) => new(File.GetLastWriteTimeUtc(path), TimeSpan.Zero);

    private static string DamagedPathOf(string path) => $"{path}.damaged";

    private static KeptRun? TryDescribe(string path)
    {
        try
        {
            using var file = new CheckpointFile(path, verifiesData: false);
            return KeptRun.Of(file);
        }
        catch (DpwaCheckpointException)
        {
            return null;
        }
    }

    private static CheckpointFile Open(string path)
    {
        try
        {
            return new(path);
        }
        catch (DpwaCheckpointException e) when (!e.IsTransient)
        {
            BestEffort.Run(() => File.Move(path, DamagedPathOf(path), overwrite: true));
            throw;
        }
    }
}
