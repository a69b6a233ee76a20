using System.Text.RegularExpressions;
using Dpwa.Tests.Configuration;

namespace Dpwa.Tests.Docs;

/// <summary>
/// Tests that every statement in SECURITY.md is a list item, followed by a comment that names its tests.
/// </summary>
public sealed partial class SecurityDocumentTests
{
    private static readonly string Page = File.ReadAllText(Configs.RepositoryFile("SECURITY.md")).ReplaceLineEndings("\n");
    private static readonly Dictionary<string, string> Sources = ReadSources();

    [Fact]
    public void Every_statement_is_one_sentence_and_names_a_test()
    {
        Assert.True(Statements().Count > 30, "the lists were not found");
        Assert.All(Statements(), statement =>
        {
            Assert.Matches(OneSentence(), statement.Sentence);
            Assert.NotEmpty(statement.Tests);
        });
    }

    /// <summary>Text outside the lists would make untested statements, so it may only give instructions.</summary>
    [Fact]
    public void Statements_are_in_lists_only()
    {
        string[] prose =
        [
            .. Page.Split("\n\n")
                .Select(paragraph => paragraph.ReplaceLineEndings(" ").Trim())
                .Where(paragraph => paragraph.Length > 0 && paragraph[0] is not ('-' or '#')),
        ];
        Assert.Collection(
            prose,
            paragraph => Assert.StartsWith("This page describes Dpwa's threat model", paragraph, StringComparison.Ordinal),
            paragraph => Assert.StartsWith("**Report a vulnerability**", paragraph, StringComparison.Ordinal),
            paragraph => Assert.Equal(
                "Every item on this page is covered by a test, which is named in a comment in the Markdown source.", paragraph));
    }

    public static TheoryData<string> Names => [.. Statements().SelectMany(statement => statement.Tests).Distinct()];

    [Theory]
    [MemberData(nameof(Names))]
    public void Every_test_that_is_named_exists(string name) => Assert.True(Exists(name), $"there is no test {name}");

    private static List<(string Sentence, string[] Tests)> Statements() =>
        [
            .. Item().Matches(Page).Select(item => (
                item.Groups["sentence"].Value.ReplaceLineEndings(" ").Trim(),
                Name().Matches(item.Groups["tests"].Value).Select(m => m.Value).ToArray())),
        ];

    /// <summary>
    /// Returns true if the test exists; otherwise, false. A class that inherits a whole suite is written as its own
    /// name twice. A Python test is written with the name of its module.
    /// </summary>
    private static bool Exists(string name)
    {
        string[] parts = name.Split('.');
        if (parts[0].StartsWith("test_", StringComparison.Ordinal))
        {
            return Directory
                .EnumerateFiles(Configs.RepositoryFile("python/tests"), $"{parts[0]}.py", SearchOption.AllDirectories)
                .Any(module => File.ReadAllText(module).Contains($"def {parts[1]}(", StringComparison.Ordinal));
        }

        if (!Sources.TryGetValue(parts[0], out string? source))
            return false;
        return parts[0] == parts[1]
            ? Regex.IsMatch(source, $@"class {parts[0]} : \w+Suite\b")
            : Regex.IsMatch(
                source,
                @"\[(Fact|Theory)(?![^\n]*Skip\b)[^\n]*\n(\s*(\[[^\n]*|""[^\n]*)\n)*"
                    + $@"\s*public (async )?(Task|void) {Regex.Escape(parts[1])}\(");
    }

    /// <summary>
    /// Returns the source text of each test class, for all test projects, including those that this one does not
    /// reference.
    /// </summary>
    private static Dictionary<string, string> ReadSources()
    {
        var sources = new Dictionary<string, string>(StringComparer.Ordinal);
        char separator = Path.DirectorySeparatorChar;
        foreach (
            string file in Directory
                .EnumerateFiles(Configs.RepositoryFile("tests"), "*.cs", SearchOption.AllDirectories)
                .Where(f => !f.Contains($"{separator}obj{separator}", StringComparison.Ordinal)))
        {
            string text = File.ReadAllText(file).ReplaceLineEndings("\n");
            foreach (Match match in TestClass().Matches(text))
                sources[match.Groups[1].Value] = text;
        }

        return sources;
    }

    [GeneratedRegex(@"^(?!.*\. )\S.*\.$")]
    private static partial Regex OneSentence();

    [GeneratedRegex(
        @"^- (?<sentence>.+?)(<!--(?<tests>.+?)-->)?(?=\n- |\n\n|\s*\z)",
        RegexOptions.Multiline | RegexOptions.Singleline | RegexOptions.ExplicitCapture)]
    private static partial Regex Item();

    [GeneratedRegex(@"\w+\.\w+")]
    private static partial Regex Name();

    [GeneratedRegex(@"^public (?:sealed |abstract |static )*(?:partial )?class (\w+)", RegexOptions.Multiline)]
    private static partial Regex TestClass();
}
