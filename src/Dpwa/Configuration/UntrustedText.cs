using System.Globalization;
using System.Text;

namespace Dpwa.Configuration;

/// <summary>Makes text from a peer or a file safe for terminals and logs.</summary>
internal static class UntrustedText
{
    private const int MaxLength = 400;

    /// <summary>
    /// Returns the text on one line, shortened, without characters that control a terminal or change the reading
    /// direction.
    /// </summary>
    public static string Printable(string text)
    {
        if (text.Length <= MaxLength && text.AsSpan().IndexOfAnyExceptInRange(' ', '~') < 0)
            return text;
        var printable = new StringBuilder();
        foreach (Rune rune in text.EnumerateRunes().Take(MaxLength))
            printable.Append(IsPrintable(rune) ? rune.ToString() : " ");
        return printable.ToString();
    }

    /// <summary>Returns false for characters that control a terminal, change the reading direction or have no meaning.</summary>
    public static bool IsPrintable(Rune rune) => Rune.GetUnicodeCategory(rune) is not (
        UnicodeCategory.Control or UnicodeCategory.Format or UnicodeCategory.LineSeparator or UnicodeCategory.ParagraphSeparator
        or UnicodeCategory.OtherNotAssigned) && rune != Rune.ReplacementChar;
}
