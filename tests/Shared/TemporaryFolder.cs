using System.Text;

namespace Dpwa.Tests.Shared;

/// <summary>A folder that is deleted after the test.</summary>
internal sealed class TemporaryFolder : IDisposable
{
    public TemporaryFolder() => Location = Directory.CreateTempSubdirectory("dpwa-test-").FullName;

    public string Location { get; }

    public string this[string file] => Path.Combine(Location, file);

    /// <summary>Writes a file that only its owner can read, unless another mode is given. Returns its path.</summary>
    public string Write(string file, string text, UnixFileMode mode = UnixFileMode.UserRead | UnixFileMode.UserWrite)
    {
        // The mode is set through the handle, because a process that waits for the file may delete it at once.
        using FileStream stream = File.Open(this[file], FileMode.Create, FileAccess.Write, FileShare.Read);
        stream.Write(Encoding.UTF8.GetBytes(text));
        if (!OperatingSystem.IsWindows())
            File.SetUnixFileMode(stream.SafeFileHandle, mode);
        return this[file];
    }

    public void Write(string file, params ReadOnlySpan<byte> content) => File.WriteAllBytes(this[file], content);

    public void Dispose()
    {
        // The code under test may have removed it.
        if (Directory.Exists(Location))
            Directory.Delete(Location, recursive: true);
    }
}
