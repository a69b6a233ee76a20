using Dpwa.Join;
using Dpwa.Replication;
using Dpwa.Storage;

namespace Dpwa.Checkpoints;

/// <summary>Finds the checkpoints beside the one that a .NET program has loaded. Python does that for its frameworks.</summary>
internal static class NeighboringCheckpoints
{
    /// <summary>Compares a checkpoint with the files in its folder, and step-100/model with step-200/model.</summary>
    public static void Compare(string path, CheckpointState state, RollbackCheck check) => BestEffort.Run(() =>
    {
        var file = new FileInfo(path);
        DirectoryInfo folder = file.Directory!;
        foreach (FileInfo other in folder.EnumerateFiles().Where(other => other.Extension == file.Extension))
            CompareWith(other, file.Name, other.Name);

        if (!folder.Name.Any(char.IsAsciiDigit) || folder.FullName == Environment.CurrentDirectory)
            return;
        foreach (DirectoryInfo other in folder.Parent?.EnumerateDirectories() ?? [])
            CompareWith(new(Path.Combine(other.FullName, file.Name)), folder.Name, other.Name);

        void CompareWith(FileInfo other, string ownName, string otherName)
        {
            if (CheckpointCodec.Describe(otherName, TryRead(other)) is { } found && CheckpointCodec.Describe(ownName, state) is { } loaded)
                check.Compare(loaded, found, other.LastWriteTimeUtc);
        }
    });

    /// <summary>Reads only the header. Returns null if the file is incomplete, or no checkpoint.</summary>
    private static CheckpointState? TryRead(FileInfo candidate)
    {
        if (candidate is not { Exists: true, Length: > 0 })
            return null;
        try
        {
            using var file = new CheckpointFile(candidate.FullName, verifiesData: false);
            return CheckpointCodec.FromMetadata(file);
        }
        catch (DpwaCheckpointException)
        {
            return null;
        }
    }
}
