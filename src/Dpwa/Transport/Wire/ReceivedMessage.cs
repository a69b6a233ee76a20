namespace Dpwa.Transport.Wire;

/// <summary>The last message that has arrived on a connection, without its body. The next one reuses the memory.</summary>
internal sealed class ReceivedMessage
{
    private byte[] _content = [];

    public Envelope Envelope { get; private set; }

    public MessageType Type => Envelope.Type;

    public ulong Sender => Envelope.Sender;

    public ulong Incarnation => Envelope.Incarnation;

    /// <summary>The sender's stamp, which is untrusted.</summary>
    public WireReader Stamp => new(_content.AsSpan(0, Envelope.StampLength));

    /// <summary>The fields, which are untrusted.</summary>
    public WireReader Fields => new(_content.AsSpan(Envelope.StampLength..Envelope.ContentLength));

    /// <summary>Begins the next message. Returns the memory for its stamp, fields and checksum.</summary>
    public Memory<byte> Begin(in Envelope envelope)
    {
        Envelope = envelope;
        int length = envelope.ContentWithChecksum;
        if (_content.Length < length)
            _content = new byte[length + length / 4];
        return _content.AsMemory(0, length);
    }
}
