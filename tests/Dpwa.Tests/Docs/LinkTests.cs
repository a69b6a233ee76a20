using System.Text.RegularExpressions;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Docs;

/// <summary>Tests that links within the repository lead to an existing file and heading.</summary>
public sealed partial class LinkTests
{
    private static readonly string[] Skipped = ["artifacts", "bin", "obj", "node_modules", "TestResults"];

    public static TheoryData<string> Pages =>
        [
            .. Directory
                .EnumerateFiles(Repository.Root, "*.md", SearchOption.AllDirectories)
                .Select(f => Path.GetRelativePath(Repository.Root, f))
                .Where(f => !f.Split(Path.DirectorySeparatorChar).Intersect(Skipped).Any()),
        ];

    [Theory]
    [MemberData(nameof(Pages))]
    public void No_page_has_a_broken_link(string page)
    {
        string text = Code().Replace(Repository.Read(page), "");
        string[] broken =
        [
            .. Link()
                .Matches(text)
                .Select(m => m.Groups["target"].Value)
                .Where(target => !target.Contains("://", StringComparison.Ordinal) && !Leads(page, target)),
        ];
        Assert.Empty(broken);
    }

    [Fact]
    public void The_navigation_of_the_site_has_every_page_of_the_documentation()
    {
        string[] entries = [.. NavigationEntry().Matches(Repository.Read("docs/toc.yml")).Select(m => m.Groups["target"].Value)];
        Assert.All(entries, entry => Assert.True(Leads("docs/toc.yml", entry), entry));
        string docs = Path.Combine(Repository.Root, "docs");
        IEnumerable<string> pages = Directory.EnumerateFiles(docs, "*.md", SearchOption.AllDirectories)
            .Select(file => Path.GetRelativePath(docs, file).Replace('\\', '/'));
        Assert.Empty(pages.Except([.. entries, "site/index.md"]));
    }

    /// <summary>
    /// Returns true if the target exists; otherwise, false. It must be a file, because the website has no pages for
    /// folders.
    /// </summary>
    private static bool Leads(string page, string target)
    {
        string[] parts = target.Split('#');
        string file =
            parts[0].Length == 0
                ? Path.Combine(Repository.Root, page)
                : Path.GetFullPath(Path.Combine(Repository.Root, Path.GetDirectoryName(page)!, parts[0]));
        return File.Exists(file)
            && (
                parts.Length == 1
                || Heading().Matches(Code().Replace(File.ReadAllText(file), "")).Any(m => Anchor(m.Groups["text"].Value) == parts[1]));
    }

    /// <summary>Returns the anchor that GitHub generates for a heading.</summary>
    private static string Anchor(string heading) =>
        string.Concat(heading.Trim().ToLowerInvariant().Where(c => char.IsLetterOrDigit(c) || c is ' ' or '-' or '_')).Replace(' ', '-');

    [GeneratedRegex(@"^```.*?^```", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex Code();

    [GeneratedRegex(@"\]\((?<target>[^)\s]+)\)|(?:src|srcset|href)=""(?<target>[^""]+)""", RegexOptions.ExplicitCapture)]
    private static partial Regex Link();

    [GeneratedRegex(@"href: (?<target>[^\s,}]+)", RegexOptions.ExplicitCapture)]
    private static partial Regex NavigationEntry();

    [GeneratedRegex(@"^#+ (?<text>[^\r\n]*)", RegexOptions.Multiline | RegexOptions.ExplicitCapture)]
    private static partial Regex Heading();
}
