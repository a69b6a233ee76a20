using Dpwa.Run.Replicas;

namespace Dpwa.Native;

/// <summary>
/// Converts a worker's state to and from bytes: u32 version, f64 clock, i64 round, and the state of the run as a string with its
/// length.
/// </summary>
internal static unsafe class SavedState
{
    private const uint Version = 4;

    public static byte[] Write(WorkerState state)
    {
        using var stream = new MemoryStream();
        using var writer = new BinaryWriter(stream);
        writer.Write(Version);
        writer.Write(state.Clock);
        writer.Write(state.Round);
        writer.Write(state.Run);
        return stream.ToArray();
    }

    /// <exception cref="ArgumentException">The bytes are damaged.</exception>
    public static WorkerState Read(byte* buffer, long length)
    {
        ArgumentNullException.ThrowIfNull(buffer);
        using var stream = new UnmanagedMemoryStream(buffer, length);
        using var reader = new BinaryReader(stream);
        try
        {
            return reader.ReadUInt32() == Version
                ? new(reader.ReadDouble(), reader.ReadInt64(), reader.ReadString())
                : throw new ArgumentException("The saved state is corrupted, or was written by a different version of Dpwa.");
        }
        catch (Exception e) when (e is IOException or FormatException)
        {
            throw new ArgumentException("The saved state is incomplete.", e);
        }
    }
}
