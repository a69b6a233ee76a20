using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Dpwa.Storage;

namespace Dpwa.Relays.Service;

/// <summary>
/// Stores a random number among a run's files. An operator deletes a run by deleting these, so the next run of the same name gets another
/// number, by which a machine knows that its memory is of an earlier run.
/// </summary>
internal sealed class GenerationFile(string path)
{
    private readonly Lock _lock = new();

    /// <summary>Returns the number, which the first call for a run chooses; 0 if the disk fails.</summary>
    public ulong ReadOrCreate()
    {
        ulong id = 0;
        lock (_lock)
            BestEffort.Run(() => id = File.Exists(path) ? Read() : Create());
        return id;
    }

    private ulong Read() =>
        ulong.TryParse(File.ReadAllText(path), NumberStyles.HexNumber, CultureInfo.InvariantCulture, out ulong id) ? id : 0;

    private ulong Create()
    {
        ulong id = BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong))) | 1;
        DurableFile.Write(path, Encoding.ASCII.GetBytes($"{id:x16}\n"));
        return id;
    }
}
