namespace Dpwa.Cli.Output;

/// <summary>Breaks text into rows, so that each row can have a prefix.</summary>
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

    /// <summary>Returns rows with as many words as fit. A word may contain spaces at which no row should end.</summary>
    public static List<string> Fill(IEnumerable<string> words, int width)
    {
        List<string> rows = [];
        foreach (string word in words)
        {
            bool fits = rows.Count > 0 && rows[^1].Length + 1 + word.Length <= width;
            if (fits) rows[^1] += $" {word}";
            else rows.Add(word);
        }

        return rows;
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
