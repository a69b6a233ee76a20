using System.Text.RegularExpressions;
using Dpwa.Configuration.Launchers;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Configuration.Launchers;

public sealed partial class KnownVariablesTests
{
    private static readonly string[] Folders = [".ci", ".github", "benchmarks", "docs", "examples", "python", "release", "src", "tests"];
    private static readonly string[] Extensions = ["", ".cs", ".md", ".py", ".sbatch", ".sh", ".toml", ".yaml", ".yml"];

    /// <summary>These files misspell variables on purpose.</summary>
    private static readonly string[] Exempt = ["KnownVariablesTests.cs", "UnknownVariableTests.cs", "test_command.py"];

    [Theory]
    [InlineData("DPWA_SCALELR", "Did you mean DPWA_SCALE_LR?")]
    [InlineData("DPWA_TOKNE", "Did you mean DPWA_TOKEN?")]
    [InlineData("DPWA_DDP_RANK", "Did you mean DPWA_DDP_RANKS?")]
    [InlineData("DPWA_INCLUDE_FROZN", "Did you mean DPWA_INCLUDE_FROZEN?")]
    [InlineData("DPWA_CONFIG_FILE", "Did you mean DPWA_CONFIG?")]
    [InlineData("dpwa_atuo", "Did you mean DPWA_AUTO?")]
    [InlineData("DPWA_METHOD", "docs/reference/cli.md")]
    [InlineData("DPWA_PORT", "docs/reference/cli.md")]
    [InlineData("DPWA_", "docs/reference/cli.md")]
    public void An_unknown_variable_is_named_with_the_nearest_one_but_without_its_value(string name, string advice)
    {
        string warning = Assert.Single(KnownVariables.Warnings(new Dictionary<string, string> { [name] = "secret" }, key: null));

        Assert.Contains(name, warning, StringComparison.Ordinal);
        Assert.Contains(advice, warning, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", warning, StringComparison.Ordinal);
    }

    [Fact]
    public void Variables_of_Kubernetes_and_of_the_configuration_are_no_mistakes()
    {
        var environment = new Dictionary<string, string>
        {
            ["DPWA_RELAY_SERVICE_HOST"] = "10.0.0.11",
            ["DPWA_RELAY_SERVICE_PORT"] = "23700",
            ["DPWA_RELAY_SERVICE_PORT_METRICS"] = "9100",
            ["DPWA_RELAY_PORT"] = "tcp://10.0.0.11:23700",
            ["DPWA_RELAY_PORT_23700_TCP_ADDR"] = "10.0.0.11",
            ["DPWA_SERVICE_HOST"] = "10.0.0.12",
            ["DPWA_PORT"] = "tcp://10.0.0.12:23700",
            ["DPWA_OUR_SECRET"] = "key",
            ["DPWA_EMPTY"] = "",
            ["DPWA_TOKEN"] = "token",
            ["PATH"] = "/bin",
        };

        Assert.Empty(KnownVariables.Warnings(environment, new ClusterKeySource(Environment: "DPWA_OUR_SECRET")));
    }

    [Fact]
    public void Every_variable_in_the_sources_and_the_documents_is_known()
    {
        HashSet<string> constantsOfC = [.. NamesIn(Path.Combine(Repository.Root, "src", "Dpwa.Native", "dpwa.h"))];
        string[] missing =
        [
            .. from file in Directory.GetFiles(Repository.Root).Concat(Folders.SelectMany(FilesIn))
               where Extensions.Contains(Path.GetExtension(file)) && !Exempt.Contains(Path.GetFileName(file))
               from name in NamesIn(file).Distinct()
               where !KnownVariables.Contains(name) && !constantsOfC.Contains(name)
               select $"{name} in {Path.GetRelativePath(Repository.Root, file)}",
        ];

        Assert.True(missing.Length == 0, $"Add these to KnownVariables.cs:\n{string.Join('\n', missing)}");
    }

    private static IEnumerable<string> FilesIn(string folder) =>
        from file in Directory.EnumerateFiles(Path.Combine(Repository.Root, folder), "*", SearchOption.AllDirectories)
        let parts = Path.GetRelativePath(Repository.Root, file).Split(Path.DirectorySeparatorChar)
        where !parts.Intersect(["bin", "obj", "node_modules"]).Any()
        select file;

    private static IEnumerable<string> NamesIn(string file) => Name().Matches(File.ReadAllText(file)).Select(match => match.Value);

    [GeneratedRegex(@"\bDPWA_[A-Z][A-Z0-9_]*")]
    private static partial Regex Name();
}
