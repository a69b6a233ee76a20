using Dpwa.Execution;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>The bytes of a message without its body, in a pooled buffer. Dispose it after they have been sent or copied.</summary>
internal readonly ref struct EncodedMessage
{
    private static readonly Pool<byte[]> Buffers = new(static () => new byte[Envelope.Size + Envelope.MaxContent + Envelope.ChecksumSize]);

    private readonly byte[] _buffer;
    private readonly int _length;

    private EncodedMessage(byte[] buffer, int length)
    {
        _buffer = buffer;
        _length = length;
    }

    public ReadOnlySpan<byte> Bytes => _buffer.AsSpan(0, _length);

    /// <summary>Encodes a message with the run header of its sender, if that has one, and sets the lengths in the envelope.</summary>
    public static EncodedMessage Of<T>(Envelope envelope, IEndpointOwner? sender, scoped in T message)
        where T : IMessage
    {
        byte[] buffer = Buffers.Rent();
        var content = new WireWriter(buffer.AsSpan(Envelope.Size, Envelope.MaxContent));
        sender?.WriteRunHeader(ref content);
        byte runHeaderLength = checked((byte)content.Length);
        message.Write(ref content);

        envelope = envelope with { RunHeaderLength = runHeaderLength, ContentLength = (ushort)content.Length };
        envelope.Write(buffer);
        if (content.Length > 0)
            Envelope.WriteChecksum(buffer.AsSpan(Envelope.Size, envelope.ContentWithChecksum));
        return new(buffer, Envelope.Size + envelope.ContentWithChecksum);
    }

    public void Dispose() => Buffers.Return(_buffer);
}
