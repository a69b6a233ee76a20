using System.Net;
using System.Text;

namespace Dpwa.Configuration;

/// <summary>
/// Validates names and hosts, which must be short and printable because they appear in messages and logs. Each method
/// returns an error message, or null.
/// </summary>
internal static class TextRules
{
    public const int MaxBytes = 255;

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

    /// <summary>The name of a run is also that of a folder. It may be empty.</summary>
    public static string? Run(string value) =>
        value.Length <= 64 && value.Trim('.', '-') == value && value.All(c => char.IsAsciiLetterOrDigit(c) || c is '.' or '-' or '_')
            ? null
            : "must have up to 64 letters, digits and underscores, with any dots or dashes between them, as in lora-3e-4";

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
