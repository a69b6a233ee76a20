using System.Text.RegularExpressions;
using Dpwa.Configuration;
using Dpwa.Tests.Configuration;

namespace Dpwa.Tests.Docs;

/// <summary>Tests the table of keys in docs/reference/configuration.md, and the YAML files in the documentation.</summary>
public sealed partial class DocumentationTests
{
    private const string Head = "| Key | Value | Default | Description |\n|---|---|---|---|\n";

    private static readonly string Page = Configs.RepositoryFile("docs", "reference/configuration.md");

    [Theory]
    [InlineData("reference/configuration.md", 3)]
    [InlineData("guides/encryption.md", 2)]
    public void Documented_configurations_load(string page, int count)
    {
        MatchCollection files = Yaml().Matches(File.ReadAllText(Configs.RepositoryFile("docs", page)).ReplaceLineEndings("\n"));
        Assert.Equal(count, files.Count);
        Assert.All(files, file => DpwaOptions.Parse(file.Groups["text"].Value).Validate());
    }

    /// <summary>With DPWA_UPDATE_SNAPSHOTS=1, the test rewrites the table.</summary>
    [Fact]
    public void The_table_has_every_key()
    {
        string table = string.Concat(Settings.Table.Documented.Select(Row));
        string[] parts = File.ReadAllText(Page).ReplaceLineEndings("\n").Split(Head);
        Assert.Equal(2, parts.Length);
        string rest = parts[1][parts[1].IndexOf("\n\n", StringComparison.Ordinal)..][1..];
        if (Environment.GetEnvironmentVariable("DPWA_UPDATE_SNAPSHOTS") is { Length: > 0 })
            File.WriteAllText(Page, parts[0] + Head + table + rest);
        else
            Assert.Equal(table, parts[1][..^rest.Length]);
    }

    private static string Row(Setting<DpwaOptions> setting)
    {
        string value = Article().Replace(setting.Expected, "");
        string standard = setting.Default ?? $"`{setting.Write(new DpwaOptions())}`";
        string more = setting.More is null ? "" : $" [Details]({setting.More})";
        return $"| `{setting.Key}` | {value} | {standard} | {setting.Meaning}{more} |\n";
    }

    [GeneratedRegex(@"^```yaml\n(?<text>.*?)\n```$", RegexOptions.Multiline | RegexOptions.Singleline | RegexOptions.ExplicitCapture)]
    private static partial Regex Yaml();

    [GeneratedRegex("^an? ")]
    private static partial Regex Article();
}
