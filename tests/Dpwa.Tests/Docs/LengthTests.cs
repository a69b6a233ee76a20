using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Docs;

/// <summary>Tests that the documentation stays short. To make room, say fewer things instead of writing denser sentences.</summary>
public sealed class LengthTests
{
    [Theory]
    [InlineData("README.md")]
    [InlineData("CHANGELOG.md")]
    public void A_front_page_has_at_most_700_words(string page) => Assert.InRange(CountWords(Repository.Read(page)), 1, 700);

    [Fact]
    public void The_pages_for_users_have_at_most_32000_words()
    {
        string docs = Path.Combine(Repository.Root, "docs");
        string internals = Path.Combine(docs, "internals") + Path.DirectorySeparatorChar;
        int words = Directory.EnumerateFiles(docs, "*.md", SearchOption.AllDirectories)
            .Where(file => !file.StartsWith(internals, StringComparison.Ordinal))
            .Sum(file => CountWords(File.ReadAllText(file)));
        Assert.InRange(words, 1, 32_000);
    }

    /// <summary>Counts the words between white space, as <c>wc -w</c> does.</summary>
    private static int CountWords(string text) => text.Split(default(char[]), StringSplitOptions.RemoveEmptyEntries).Length;
}
