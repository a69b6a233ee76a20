using Dpwa.Replicas;

namespace Dpwa.Native;

/// <summary>
/// Converts a worker's state to and from bytes: u32 version, f64 clock, i64 round, f64 push-sum weight, f64 work.
/// In version 1, the last number means something else and more may follow; both are ignored.
/// </summary>
internal static unsafe class SavedState
{
    public const int Length = 4 + 8 + 8 + 8 + 8;

    private const uint Version = 2;

    public static void Write(WorkerState state, byte* buffer)
    {
        using var stream = new UnmanagedMemoryStream(buffer, 0, Length, FileAccess.Write);
        using var writer = new BinaryWriter(stream);
        writer.Write(Version);
        writer.Write(state.Clock);
        writer.Write(state.Round);
        writer.Write(state.Weight);
        writer.Write(state.Work);
    }

    /// <exception cref="ArgumentException">The bytes are damaged.</exception>
    public static WorkerState Read(byte* buffer, long length)
    {
        if (buffer is null || length < Length)
            throw new ArgumentException("The saved state is incomplete.");
        using var stream = new UnmanagedMemoryStream(buffer, length);
        using var reader = new BinaryReader(stream);
        return reader.ReadUInt32() switch
        {
            1 => new(reader.ReadDouble(), reader.ReadInt64(), reader.ReadDouble()),
            Version => new(reader.ReadDouble(), reader.ReadInt64(), reader.ReadDouble(), reader.ReadDouble()),
            _ => throw new ArgumentException("The saved state is damaged, or from another version of Dpwa."),
        };
    }
}
