using System.Text.RegularExpressions;
using Dpwa.Methods;
using Dpwa.Tests.Configuration;

namespace Dpwa.Tests.Docs;

/// <summary>Tests the presets and the table of combinations in docs/concepts/methods.md.</summary>
public sealed partial class MethodsDocumentTests
{
    private const string Workers = "workers: [{name: w1, host: localhost, port: 1}, {name: w2, host: localhost, port: 2}]\n";

    private static readonly string Page = File.ReadAllText(Configs.RepositoryFile("docs", "concepts/methods.md")).ReplaceLineEndings("\n");

    private static readonly string[][] Columns = [["dpwa"], ["gosgd"], ["ad-psgd", "sparse", "auto"]];

    public static TheoryData<string> Methods => [.. GossipMethods.Names];

    /// <summary>Settings, a method, and whether the table says that the two go together.</summary>
    public static TheoryData<string, string, bool> Combinations =>
        [.. from row in Rows().Concat(["`exchange_every: 10`|yes|yes|yes"])
            let cells = row.Split('|', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)
            from i in Enumerable.Range(0, Columns.Length)
            from method in Columns[i]
            select (cells[0].Trim('`'), method, cells[i + 1] == "yes")];

    [Theory]
    [MemberData(nameof(Methods))]
    public void A_preset_has_a_section_with_a_paper_and_exactly_its_settings(string method)
    {
        string section = Page.Split($"\n### {method}\n")[1].Split("\n##")[0];
        Assert.Matches(@"https://(arxiv\.org/abs/\d{4}\.\d{5}|openreview\.net/forum)", section);
        Assert.Contains("- **Use it when**", section, StringComparison.Ordinal);
        Assert.Contains("- **Avoid it when**", section, StringComparison.Ordinal);
        var listed = DpwaOptions.Parse(Workers + Yaml().Match(section).Groups["text"].Value);
        Assert.Equal(
            DpwaOptions.Parse($"{Workers}method: {method}"),
            listed with { FetchProbability = listed.FetchProbability });
    }

    [Fact]
    public void Every_documented_preset_exists() =>
        Assert.Equal(GossipMethods.Names, Heading().Matches(Page).Select(m => m.Groups["name"].Value));

    [Theory]
    [MemberData(nameof(Combinations))]
    public void The_table_says_which_settings_go_with_a_method(string settings, string method, bool isValid)
    {
        string yaml = $"{Workers}method: {method}\n{settings}";
        if (isValid)
            DpwaOptions.Parse(yaml).Validate();
        else
            Assert.Contains("applies only to the method dpwa", Configs.ErrorOf(yaml), StringComparison.Ordinal);
    }

    [Fact]
    public void Every_method_except_sparse_gossip_follows_a_custom_rule()
    {
        foreach (string method in GossipMethods.Names.Except(["sparse"]))
            WithRule(method).Validate();
        Assert.Contains("cannot follow a custom rule", Assert.ThrowsAny<Exception>(WithRule("sparse").Validate).Message);

        static DpwaOptions WithRule(string method) => DpwaOptions.Parse($"{Workers}method: {method}") with { Rule = new RandomRule() };
    }

    private static IEnumerable<string> Rows() =>
        Page.Split('\n').SkipWhile(line => !line.StartsWith("| Setting |", StringComparison.Ordinal))
            .Skip(2).TakeWhile(line => line.StartsWith('|'));

    [GeneratedRegex(@"^```yaml\n(?<text>.*?)\n```$", RegexOptions.Multiline | RegexOptions.Singleline | RegexOptions.ExplicitCapture)]
    private static partial Regex Yaml();

    [GeneratedRegex(@"^### (?<name>.*)$", RegexOptions.Multiline | RegexOptions.ExplicitCapture)]
    private static partial Regex Heading();
}
