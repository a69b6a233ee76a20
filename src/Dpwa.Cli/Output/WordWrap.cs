namespace Dpwa.Cli.Output;

/// <summary>Breaks a message into rows at its spaces, so that each row can have a prefix.</summary>
internal static class WordWrap
{
    private const string Indent = "  ";

    /// <summary>Returns the rows, of which all but the first are indented. A word that is too long, such as a path, stays whole.</summary>
    public static IEnumerable<string> Rows(string text, int width)
    {
        while (text.Length > width && BreakIn(text, width) is { } space)
        {
            yield return text[..space];
            text = Indent + text[space..].TrimStart();
        }

        yield return text;
    }

    /// <summary>Returns the last space that leaves a row which fits, or else the end of the first word; null if that is all.</summary>
    private static int? BreakIn(string text, int width)
    {
        int firstLetter = text.Length - text.TrimStart().Length;
        int space = text.LastIndexOf(' ', Math.Max(0, width));
        if (space <= firstLetter) space = text.IndexOf(' ', firstLetter);
        return space > firstLetter ? space : null;
    }
}
