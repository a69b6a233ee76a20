using Dpwa.Checkpoints;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Checkpoints;

/// <summary>A temporary folder with one checkpoint, which is deleted after the test.</summary>
internal sealed class TemporaryCheckpoint : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public string Folder => _folder.Location;

    public string Path => _folder["w1.safetensors"];

    /// <summary>Returns a tensor whose elements are these bytes.</summary>
    public static LiveTensor Tensor(string name, StoredType type, long[] shape, byte[] values) =>
        new(new(name, type, [.. shape]), copy => copy(values), copy => copy(values));

    public void Save(params LiveTensor[] tensors) => CheckpointFile.Write(Path, tensors, []);

    public void Load(params LiveTensor[] tensors)
    {
        using var file = new CheckpointFile(Path);
        file.Load(tensors);
    }

    /// <summary>Returns the error for a file that must be rejected. The message must contain its path.</summary>
    public string Refusal(Action? load = null)
    {
        DpwaCheckpointException error = Assert.Throws<DpwaCheckpointException>(load ?? (() => new CheckpointFile(Path).Dispose()));
        Assert.Contains($"'{Path}'", error.Message, StringComparison.Ordinal);
        Assert.False(error.IsTransient);
        return error.Message;
    }

    public void Dispose() => _folder.Dispose();
}
