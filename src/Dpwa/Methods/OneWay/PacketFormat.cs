using Dpwa.Progress;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>
/// Encodes and decodes a packet: the version and the ledger of its sender's model, and then any number of messages, each with the index of
/// its block and its length.
/// </summary>
internal static class PacketFormat
{
    /// <summary>The maximum size of the index and the length before a message.</summary>
    public const int MessageOverhead = 8;

    // The flags in the first number of the status.
    private const int FromFirstBit = 1;
    private const int IsolatedBit = 2;
    private const int JumpedBit = 4;
    private const int FirstPacketBit = 8;

    /// <summary>Says that the ledger is followed by a length, and by that many bytes with the fields of a later version.</summary>
    private const int ExtensionBit = 16;

    /// <summary>Returns the maximum size of the part before the messages.</summary>
    public static int MaxStatusBytes(Ledger ledger) => 32 + LedgerFormat.MaxBytes(ledger);

    /// <summary>Returns the usual size of a packet without messages. Its ledger grows with the workers.</summary>
    public static int UsualStatusBytes(int workers) => Frame.HeaderSize + 48 + 16 * workers;

    public static void WriteStatus(ref WireWriter writer, in ModelInfo status, Ledger ledger)
    {
        int bits = (status.Version.IsFromFirst ? FromFirstBit : 0) | (status.IsIsolated ? IsolatedBit : 0)
            | (status.HasJumped ? JumpedBit : 0) | (status.IsFirstPacket ? FirstPacketBit : 0);
        writer.Number(bits);
        writer.Fixed(status.Version.Loads);
        writer.Fixed(status.Version.InitialWeights);
        writer.Fixed((float)status.Clock);
        writer.Fixed((float)status.Loss);
        writer.Number(status.NewSteps.Counter);
        writer.Number(status.NewSteps.Count);
        LedgerFormat.Write(ref writer, ledger);
    }

    /// <summary>Reads the part before the messages from untrusted bytes.</summary>
    public static ModelInfo ReadStatus(ref WireReader reader, Ledger ledger)
    {
        long bits = reader.Number(long.MaxValue);
        var status = new ModelInfo
        {
            IsIsolated = (bits & IsolatedBit) != 0,
            HasJumped = (bits & JumpedBit) != 0,
            IsFirstPacket = (bits & FirstPacketBit) != 0,
            Version = new()
            {
                IsFromFirst = (bits & FromFirstBit) != 0,
                Loads = reader.Fixed<byte>(),
                InitialWeights = reader.Fixed<InitialWeights>(),
                Clock = reader.Fixed<float>(),
            },
            Loss = reader.Fixed<float>(),
            NewSteps = ((int)reader.Number(Ledger.Counters - 1), (uint)reader.Number(uint.MaxValue)),
        };
        reader.Require(double.IsFinite(status.Clock) && status.Clock >= 0);
        LedgerFormat.Read(ref reader, ledger);
        if ((bits & ExtensionBit) != 0)
            reader.Take((int)reader.Number(int.MaxValue));
        return status with { ContainedSteps = ledger.ContainedSteps };
    }

    /// <summary>Writes a message, and returns the number of bytes.</summary>
    public static int WriteMessage(Span<byte> destination, int block, ReadOnlySpan<byte> message)
    {
        var writer = new WireWriter(destination);
        writer.Number(block);
        writer.Number(message.Length);
        message.CopyTo(destination[writer.Length..]);
        return writer.Length + message.Length;
    }

    /// <summary>Reads the next message from untrusted bytes, for a model with a number of blocks.</summary>
    public static ReadOnlySpan<byte> ReadMessage(scoped ref WireReader reader, int blocks, out int block)
    {
        block = (int)reader.Number(blocks - 1);
        return reader.Take((int)reader.Number(WeightBlock.MaxMessageBytes));
    }

    /// <summary>Returns true if the rest of a packet consists of whole messages about existing blocks; otherwise, false.</summary>
    public static bool HasValidMessages(WireReader reader, int blocks)
    {
        while (!reader.Rest.IsEmpty)
            ReadMessage(ref reader, blocks, out _);
        return reader.IsComplete;
    }
}
