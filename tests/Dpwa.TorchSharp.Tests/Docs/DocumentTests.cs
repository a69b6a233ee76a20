using Dpwa.Tests.Shared;

namespace Dpwa.TorchSharp.Tests.Docs;

/// <summary>
/// Checks that the code in the documentation compiles: each C# block must appear, line by line, in the Snippets.cs of a
/// test project. The program in docs/tutorials/quickstart-dotnet.md is an example project.
/// </summary>
public class DocumentTests
{
    private static readonly string Root = Repository.Root;

    public static TheoryData<string> Documents =>
        [
            .. Directory
                .EnumerateFiles(Root, "*.md")
                .Concat(Directory.EnumerateFiles(Path.Combine(Root, "docs"), "*.md", SearchOption.AllDirectories))
                .Append(Path.Combine(Root, "src", "README.md"))
                .Select(path => Path.GetRelativePath(Root, path)),
        ];

    [Theory]
    [MemberData(nameof(Documents))]
    public void Every_csharp_block_is_compiled_by_a_test_project(string document)
    {
        string[] compiled = Lines(
            new[] { "Dpwa.TorchSharp.Tests", "Dpwa.Cli.Tests", "Dpwa.Monitoring.Tests" }
                .SelectMany(project => File.ReadLines(Path.Combine(Root, "tests", project, "Docs", "Snippets.cs")))
                .Concat(File.ReadLines(Path.Combine(Root, "examples", "GettingStarted", "Program.cs"))));
        foreach (string[] block in Blocks(document, "csharp"))
            Assert.True(Contains(compiled, block), $"{document}: this block stands in no Snippets.cs:\n{string.Join('\n', block)}");
    }

    private static IEnumerable<string[]> Blocks(string document, string language)
    {
        var block = new List<string>();
        bool inside = false;
        foreach (string line in File.ReadLines(Path.Combine(Root, document)))
        {
            if (line.StartsWith("```", StringComparison.Ordinal))
            {
                if (inside && block.Count > 0)
                    yield return Lines(block);
                block.Clear();
                inside = !inside && line == "```" + language;
            }
            else if (inside)
            {
                block.Add(line);
            }
        }
    }

    private static string[] Lines(IEnumerable<string> lines) => [.. lines.Select(l => l.Trim()).Where(l => l.Length > 0)];

    private static bool Contains(string[] text, string[] block) =>
        Enumerable
            .Range(0, Math.Max(0, text.Length - block.Length + 1))
            .Any(start => text.AsSpan(start, block.Length).SequenceEqual(block));
}
