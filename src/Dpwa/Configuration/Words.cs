using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.RegularExpressions;

namespace Dpwa.Configuration;

/// <summary>Formats text for error messages and configuration files.</summary>
internal static partial class Words
{
    public static string Run(string name) => name is "" ? "the run without a name" : $"the run '{name}'";

    /// <summary>
    /// Returns the text in quotes, shortened if it is long. Control characters are escaped, so that a file cannot
    /// manipulate the terminal.
    /// </summary>
    public static string Quote(string text)
    {
        const int longest = 60;
        var quoted = new StringBuilder("'");
        foreach (Rune rune in text.EnumerateRunes().Take(longest))
            quoted.Append(UntrustedText.IsPrintable(rune) ? rune.ToString() : $"\\u{rune.Value:X4}");
        return quoted.Append(text.EnumerateRunes().Skip(longest).Any() ? "…'" : "'").ToString();
    }

    /// <summary>Returns the text as YAML, in quotes if it could be read as something else.</summary>
    public static string Yaml(string text) =>
        Plain().IsMatch(text) ? text : $"\"{JsonEncodedText.Encode(text, JavaScriptEncoder.UnsafeRelaxedJsonEscaping)}\"";

    /// <summary>Returns the names, separated by commas, up to a limit. The default is enough for all keys of a configuration.</summary>
    public static string List(IReadOnlyCollection<string> names, int most = 40)
    {
        string shown = string.Join(", ", names.Take(most));
        return names.Count > most ? $"{shown} and {names.Count - most} more" : shown;
    }

    /// <summary>Returns the names of a few workers, and the number of the others.</summary>
    public static string Workers(IReadOnlyCollection<string> names) => List(names, most: 8);

    /// <summary>Returns a duration such as <c>0.4 s</c>, <c>59 s</c> or <c>7 min 51 s</c>.</summary>
    public static string Duration(TimeSpan time) => time switch
    {
        { TotalSeconds: < 10 } => FormattableString.Invariant($"{time.TotalSeconds:0.0} s"),
        { TotalMinutes: < 1 } => $"{time.Seconds} s",
        { TotalHours: < 1 } => $"{time.Minutes} min {time.Seconds} s",
        _ => $"{(long)time.TotalHours} h {time.Minutes} min",
    };

    /// <summary>
    /// Returns <c>; did you mean 'clock'?</c> if a known name is near; otherwise <c>; expected: clock, loss</c>.
    /// </summary>
    public static string Suggest(string text, IReadOnlyCollection<string> known)
    {
        if (Nearest(text, known) is { } nearest)
            return $"; did you mean {Quote(nearest)}?";
        return known.Count == 0 ? "" : $"; expected: {List(known)}";
    }

    /// <summary>Returns true if two names differ only in their case and in what separates their words; otherwise, false.</summary>
    public static bool AreSame(string a, string b) =>
        Separator().Replace(a, "").Equals(Separator().Replace(b, ""), StringComparison.OrdinalIgnoreCase);

    /// <summary>Returns the name that a misspelt one most likely means, or null if none is near.</summary>
    public static string? Nearest(string text, IEnumerable<string> known)
    {
        // Longer names are not worth guessing, and the cost of the distance is the product of both lengths.
        const int longest = 64;
        if (text.Length is 0 or > longest)
            return null;

        // One typo in three letters is accepted.
        string? nearest = known.Where(name => name.Length <= longest).MinBy(Distance);
        return nearest is not null && Distance(nearest) <= Math.Max(1, text.Length / 3) ? nearest : null;

        int Distance(string name) => Typos(Plain(text), Plain(name));
        static string Plain(string name) => name.ToLowerInvariant().Replace('-', '_');
    }

    /// <summary>
    /// Counts insertions, deletions, substitutions and swaps of neighbors (Damerau–Levenshtein, optimal string
    /// alignment). A part of a name, such as "timeout" for "timeout_ms", counts as one typo.
    /// </summary>
    private static int Typos(string a, string b)
    {
        bool isPart = a.Contains(b, StringComparison.Ordinal) || b.Contains(a, StringComparison.Ordinal);
        if (isPart && a != b && Math.Min(a.Length, b.Length) >= 4)
            return 1;

        int[,] cost = new int[a.Length + 1, b.Length + 1];
        for (int i = 0; i <= a.Length; i++)
        {
            for (int j = 0; j <= b.Length; j++)
            {
                if (i == 0 || j == 0)
                {
                    cost[i, j] = i + j;
                    continue;
                }

                int change = cost[i - 1, j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1);
                cost[i, j] = Math.Min(change, Math.Min(cost[i - 1, j], cost[i, j - 1]) + 1);
                if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
                    cost[i, j] = Math.Min(cost[i, j], cost[i - 2, j - 2] + 1);
            }
        }

        return cost[a.Length, b.Length];
    }

    [GeneratedRegex(@"^(?!null\z)-?[a-z0-9][a-z0-9_.+-]*\z", RegexOptions.IgnoreCase | RegexOptions.CultureInvariant)]
    private static partial Regex Plain();

    [GeneratedRegex(@"(?<=[a-zA-Z])[_ \p{Pd}](?=[a-zA-Z])")]
    private static partial Regex Separator();
}
