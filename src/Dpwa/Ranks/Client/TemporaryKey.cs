using System.Text;
using Dpwa.Storage;
using Dpwa.Transport.SharedMemory;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Ranks.Client;

/// <summary>A file from which this machine's workers and tools read the key of a token, for as long as the machine is in the run.</summary>
/// <remarks>
/// A rented machine is often switched off without notice, and its disk goes to somebody else. On Linux, the file is therefore only in
/// the memory of this process. Other systems get an ordinary file, which is deleted on disposal.
/// </remarks>
internal sealed class TemporaryKey : IDisposable
{
    private const string Entry = "temporary-key";

    private readonly StateStore _store;
    private readonly SafeFileHandle? _memory;

    /// <exception cref="IOException">The key cannot be written.</exception>
    public TemporaryKey(string key, StateStore store)
    {
        _store = store;
        _memory = TryKeepInMemory(key);
        if (_memory is null)
            store.Write(Entry, key, isSecret: true);
    }

    public string Path => _memory is null ? _store.PathOf(Entry) : PathOf(_memory);

    public void Dispose()
    {
        _memory?.Dispose();
        _store.Delete(Entry);
    }

    private static string PathOf(SafeFileHandle memory) => $"/proc/{Environment.ProcessId}/fd/{memory.DangerousGetHandle()}";

    private static SafeFileHandle? TryKeepInMemory(string key)
    {
        if (!Memfd.IsSupported)
            return null;

        // A sandbox may forbid the call, or have a /proc that belongs to other processes.
        SafeFileHandle? memory = null;
        try
        {
            memory = Memfd.Create("dpwa-key", key.Length);
            RandomAccess.Write(memory, Encoding.ASCII.GetBytes(key), fileOffset: 0);
            if (new FileInfo(PathOf(memory)).LinkTarget?.Contains("memfd:dpwa-key", StringComparison.Ordinal) is true)
                return memory;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The caller writes an ordinary file instead.
        }

        memory?.Dispose();
        return null;
    }
}
