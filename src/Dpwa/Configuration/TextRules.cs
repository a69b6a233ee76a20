using System.Net;
using System.Text;

namespace Dpwa.Configuration;

/// <summary>
/// Validates names and hosts, which must be short and printable because they appear in messages and logs. Each method
/// returns an error message, or null.
/// </summary>
internal static class TextRules
{
    private const int MaxBytes = 255;

    public static string? NotEmpty(string value) => string.IsNullOrWhiteSpace(value) ? "is empty" : null;

    public static string? Name(string value)
    {
        if (string.IsNullOrWhiteSpace(value))
            return "is empty";
        if (value.Trim() != value)
            return $"{Words.Quote(value)} starts or ends with whitespace";
        if (!value.EnumerateRunes().All(UntrustedText.IsPrintable))
            return $"{Words.Quote(value)} contains unprintable characters";
        return Encoding.UTF8.GetByteCount(value) > MaxBytes ? $"{Words.Quote(value)} is longer than {MaxBytes} bytes" : null;
    }

    public static string? Host(string value)
    {
        if (Name(value) is { } fault)
            return fault;
        bool isAddress = IPAddress.TryParse(value, out _) && !value.StartsWith('[');
        return isAddress || !value.Any(c => c is '/' or ':' or '[' or ' ')
            ? null
            : $"{Words.Quote(value)} must be a host name or an IP address, without a scheme, a port or brackets";
    }
}
