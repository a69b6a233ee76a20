namespace Dpwa.Transport.Wire;

/// <summary>The last message that has arrived on a connection, without its body. The next one reuses the memory.</summary>
internal sealed class ReceivedMessage
{
    private byte[] _content = [];

    public Envelope Envelope { get; private set; }

    public MessageType Type => Envelope.Type;

    public ulong Sender => Envelope.Sender;

    public ulong Incarnation => Envelope.Incarnation;

    /// <summary>The sender's run header, which is untrusted.</summary>
    public WireReader Header => new(_content.AsSpan(0, Envelope.RunHeaderLength));

    /// <summary>The fields, which are untrusted.</summary>
    public WireReader Fields => new(_content.AsSpan(Envelope.RunHeaderLength..Envelope.ContentLength));

    /// <summary>Begins the next message. Returns the memory for its run header, fields and checksum.</summary>
    public Memory<byte> Begin(in Envelope envelope)
    {
        Envelope = envelope;
        int length = envelope.ContentWithChecksum;
        if (_content.Length < length)
            _content = new byte[length + length / 4];
        return _content.AsMemory(0, length);
    }
}
