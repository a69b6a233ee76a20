using System.Diagnostics.CodeAnalysis;
using Google.Protobuf;

namespace Dpwa.Transport.Wire;

/// <summary>Encodes and decodes the messages of the <c>.proto</c> files in <c>Schema</c>.</summary>
/// <remarks>
/// The generated classes hold whatever a peer or a file says. So each decoding takes a function that converts them to our own types,
/// and checks every value with <see cref="Untrusted"/> on the way.
/// </remarks>
internal static class Protobuf
{
    public static byte[] Encode(Google.Protobuf.IMessage message) => message.ToByteArray();

    /// <summary>Writes a message. It must be the last thing in the content, because it has no length.</summary>
    public static void Message(this ref WireWriter writer, Google.Protobuf.IMessage message) =>
        message.WriteTo(writer.Reserve(message.CalculateSize()));

    /// <summary>Parses and converts untrusted bytes, and skips unknown fields. Returns false if the bytes are invalid.</summary>
    public static bool TryDecode<TSchema, T>(
        ReadOnlySpan<byte> bytes, MessageParser<TSchema> parser, Func<TSchema, T> convert, [MaybeNullWhen(false)] out T value)
        where TSchema : IMessage<TSchema>
    {
        try
        {
            value = convert(parser.WithDiscardUnknownFields(true).ParseFrom(bytes));
            return true;
        }
        catch (Exception e) when (e is InvalidProtocolBufferException or InvalidDataException)
        {
            value = default;
            return false;
        }
    }

    /// <summary>Parses and converts untrusted bytes, and skips unknown fields. Returns null if the bytes are invalid.</summary>
    public static T? TryDecode<TSchema, T>(ReadOnlySpan<byte> bytes, MessageParser<TSchema> parser, Func<TSchema, T> convert)
        where TSchema : IMessage<TSchema>
        where T : class => TryDecode(bytes, parser, convert, out T? value) ? value : null;
}
