using System.Text.RegularExpressions;

namespace Dpwa.Cli.Output;

/// <summary>Breaks text into rows, so that each row can have a prefix.</summary>
internal static partial class WordWrap
{
    /// <summary>Returns the rows of a message, of which all but the first are indented.</summary>
    public static List<string> Rows(string text, int width) => Fill(SpaceBetweenWords().Split(text), width, indent: "  ");

    /// <summary>Returns rows with as many words as fit. A word stays whole, even if it is too long or contains spaces.</summary>
    /// <param name="indent">The start of each row but the first.</param>
    public static List<string> Fill(IEnumerable<string> words, int width, string indent = "")
    {
        List<string> rows = [];
        foreach (string word in words)
        {
            if (rows.Count == 0) rows.Add(word);
            else if (rows[^1].Length + 1 + word.Length <= width) rows[^1] += $" {word}";
            else rows.Add(indent + word.TrimStart());
        }

        return rows;
    }

    // Further spaces stay with the next word, so that the columns of a table remain aligned.
    [GeneratedRegex(@"(?<=\S) (?= *\S)")]
    private static partial Regex SpaceBetweenWords();
}
