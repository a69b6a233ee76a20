namespace Dpwa.Transport.Wire;

/// <summary>The fields of a message, which are opaque to the transport. Each message is a record beside the code that uses it.</summary>
internal interface IMessage
{
    MessageType Type { get; }

    void Write(ref WireWriter writer);
}

/// <summary>A message that has no fields, or whose fields are already encoded.</summary>
internal readonly record struct RawMessage(MessageType Type, byte[]? Fields = null) : IMessage
{
    public void Write(ref WireWriter writer) => writer.Bytes(Fields);
}
