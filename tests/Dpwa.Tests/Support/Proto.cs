using System.Collections;
using System.Text;
using Google.Protobuf;
using Google.Protobuf.Reflection;

namespace Dpwa.Tests.Support;

/// <summary>Encodes fields of Protocol Buffers by hand, so that a changed number or type in the schema cannot hide in the tests.</summary>
internal static class Proto
{
    /// <summary>Fields of each wire type, with numbers that no message of this version has.</summary>
    public static byte[] Unknown => [.. Number(901, 7), .. Fixed(902, 1.5), .. Fixed(903, 2u), .. Text(904, "from a later version")];

    /// <summary>Adds <see cref="Unknown"/> to an encoded message, and to every message in it.</summary>
    public static byte[] WithUnknownFields(MessageParser parser, byte[] bytes)
    {
        IMessage message = parser.ParseFrom(bytes);
        AddUnknownFields(message);
        return message.ToByteArray();
    }

    public static byte[] Number(int field, long value) => [.. Varint(field << 3), .. Varint(value)];

    public static byte[] Fixed<T>(int field, T value)
        where T : unmanaged
    {
        byte[] bytes = WireMessage.Bytes(value);
        return [.. Varint(field << 3 | (bytes.Length == sizeof(long) ? 1 : 5)), .. bytes];
    }

    /// <summary>Encodes a nested message, or a packed list.</summary>
    public static byte[] Nested(int field, params byte[][] parts)
    {
        byte[] content = Fields(parts);
        return [.. Varint(field << 3 | 2), .. Varint(content.Length), .. content];
    }

    public static byte[] Text(int field, string text) => Nested(field, Encoding.UTF8.GetBytes(text));

    public static byte[] Fields(params byte[][] parts) => [.. parts.SelectMany(part => part)];

    public static byte[] Varint(long value) =>
        (ulong)value < 0x80 ? [(byte)value] : [(byte)(value | 0x80), .. Varint(value >>> 7)];

    private static void AddUnknownFields(IMessage message)
    {
        message.MergeFrom(Unknown);
        foreach (FieldDescriptor field in message.Descriptor.Fields.InFieldNumberOrder())
        {
            object? value = field.Accessor.GetValue(message);
            IEnumerable values = value as IList ?? new[] { value };
            foreach (IMessage part in values.OfType<IMessage>())
                AddUnknownFields(part);
        }
    }
}
