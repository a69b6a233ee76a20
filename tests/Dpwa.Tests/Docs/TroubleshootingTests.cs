using System.Text.RegularExpressions;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Docs;

/// <summary>Tests that the messages in docs/guides/troubleshooting.md still exist, because users search the page for them.</summary>
public sealed partial class TroubleshootingTests
{
    private static readonly string Sources =
        Normalize(string.Join("\n", [.. Read("src", "*.cs"), .. Read("python/src", "*.py")]));

    [Fact]
    public void Every_message_of_the_page_exists_in_the_sources()
    {
        string[] messages = [.. Block().Matches(Repository.Read("docs/guides/troubleshooting.md")).SelectMany(m => m.Value.Split("\n\n"))];
        Assert.NotEmpty(messages);
        string[] missing = [.. messages.SelectMany(MissingPhrases)];
        Assert.True(missing.Length == 0, $"Update these phrases in docs/guides/troubleshooting.md:\n{string.Join("\n", missing)}");
    }

    [Fact]
    public void A_reworded_message_is_detected() =>
        Assert.Equal(["ranks are occupied"], MissingPhrases("Cannot join the run: all 3 ranks are occupied."));

    private static IEnumerable<string> MissingPhrases(string message) =>
        Separator()
            .Split(Spaces().Replace(message, " "))
            .Select(phrase => phrase.Trim())
            .Where(phrase => !Sources.Contains(phrase, StringComparison.Ordinal));

    private static IEnumerable<string> Read(string folder, string pattern) =>
        Directory
            .EnumerateFiles(Path.Combine(Repository.Root, folder), pattern, SearchOption.AllDirectories)
            .Where(file => !Path.GetRelativePath(Repository.Root, file).Split(Path.DirectorySeparatorChar).Contains("obj"))
            .Select(File.ReadAllText);

    private static string Normalize(string code) => Spaces().Replace(Continuation().Replace(Comment().Replace(code, ""), ""), " ");

    [GeneratedRegex(@"(?<=^```text\n).*?(?=^```)", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex Block();

    /// <summary>
    /// Matches the parts of a message that may be interpolated: a word with a digit, a file name, a quoted word, an environment
    /// variable, a unit, or an omission (…). It also matches the punctuation and words at which messages are assembled.
    /// </summary>
    [GeneratedRegex(@"\S*\d\S*|[\w/]+\.\w+|'[^' ]+'|DPWA_\w+|(?<=\d )(?:epochs|times)|[…,.:;()'""]|\b(?:at|because|or|waits|within)\b")]
    private static partial Regex Separator();

    /// <summary>Matches the gap between two parts of a string that is split over lines, in C# or Python.</summary>
    [GeneratedRegex(@"""\s*\n\s*(?:\+ )?[$f]?""")]
    private static partial Regex Continuation();

    [GeneratedRegex(@"^\s*(?://|#).*$", RegexOptions.Multiline)]
    private static partial Regex Comment();

    [GeneratedRegex(@"\s+")]
    private static partial Regex Spaces();
}
