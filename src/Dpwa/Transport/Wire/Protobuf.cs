using System.Buffers.Text;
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
    /// <summary>The limit of the nested messages and strings in one message. It is enough for a model with 100,000 tensors.</summary>
    private const int MaxParts = 1 << 20;

    public static byte[] Encode(Google.Protobuf.IMessage message) => message.ToByteArray();

    /// <summary>Encodes a message for a place that takes only text, such as the metadata of a safetensors file.</summary>
    public static string EncodeBase64(Google.Protobuf.IMessage message) => Convert.ToBase64String(Encode(message));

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
            Untrusted.Require(bytes.Length <= MaxParts || CountPossibleParts(bytes) <= MaxParts);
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

    /// <summary>Does the same for the result of <see cref="EncodeBase64"/>.</summary>
    public static T? TryDecodeBase64<TSchema, T>(string text, MessageParser<TSchema> parser, Func<TSchema, T> convert)
        where TSchema : IMessage<TSchema>
        where T : class => Base64.IsValid(text) ? TryDecode(Convert.FromBase64String(text), parser, convert) : null;

    /// <summary>
    /// The parser creates an object for a part of only two bytes, before any count can be checked. The tag of each part starts with a
    /// byte that has its wire type, so counting such bytes bounds the memory beforehand.
    /// </summary>
    private static int CountPossibleParts(ReadOnlySpan<byte> bytes)
    {
        int count = 0;
        foreach (byte one in bytes)
        {
            if (WireFormat.GetTagWireType(one) == WireFormat.WireType.LengthDelimited)
                count++;
        }

        return count;
    }
}
