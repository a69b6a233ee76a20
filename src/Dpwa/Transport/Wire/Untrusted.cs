using System.Diagnostics.CodeAnalysis;
using Dpwa.Configuration;

namespace Dpwa.Transport.Wire;

/// <summary>
/// Checks the values of a message while <see cref="Protobuf"/> decodes it. A failed check throws <see cref="InvalidDataException"/>,
/// which makes the whole message invalid.
/// </summary>
internal static class Untrusted
{
    public static void Require([DoesNotReturnIf(false)] bool holds)
    {
        if (!holds)
            throw new InvalidDataException("A field has an invalid value.");
    }

    /// <summary>Returns a number, which must be from 0 to a maximum.</summary>
    public static long Number(long value, long max = long.MaxValue)
    {
        Require(value >= 0 && value <= max);
        return value;
    }

    /// <inheritdoc cref="Number(long, long)"/>
    public static int Number(int value, int max = int.MaxValue) => (int)Number((long)value, max);

    /// <summary>Returns a number, which must be finite and not negative.</summary>
    public static double Amount(double value)
    {
        Require(double.IsFinite(value) && value >= 0);
        return value;
    }

    /// <summary>Returns a value of an enum, which this version must know, because it cannot guess what a later one means by it.</summary>
    public static T Known<T>(T value)
        where T : struct, Enum
    {
        Require(Enum.IsDefined(value));
        return value;
    }

    /// <summary>Returns a text in a form that is safe for terminals and logs.</summary>
    public static string Text(string text) => UntrustedText.Printable(text);
}
