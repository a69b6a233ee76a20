using System.Text;

namespace Dpwa.Tests.Configuration;

/// <summary>Tests texts that try to exhaust the stack or the memory, or to flood the user with errors.</summary>
public class HostileTextTests
{
    /// <summary>The "billion laughs" attack: each list contains the previous one nine times.</summary>
    private static readonly string Laughs =
        "seed: &a0 [1]\n"
        + string.Concat(Enumerable.Range(1, 25).Select(i => $"x{i}: &a{i} [{string.Join(',', Enumerable.Repeat($"*a{i - 1}", 9))}]\n"));

    /// <summary>Workers that each merge a thousand maps.</summary>
    private static readonly string Merges = $"x: &m [{Repeat("{a: 1},", 1000)}]\nworkers: [{Repeat("{<<: *m},", 10_000)}]";

    public static TheoryData<string, string> Texts => new()
    {
        { Repeat("[", 100_000), "nested more than 32 levels deep" },
        { Repeat("{a: ", 100_000), "nested more than 32 levels deep" },
        { Repeat("- ", 100_000), "nested more than 32 levels deep" },
        { Laughs, "the file has more than 1000000 values after its aliases are expanded" },
        { Merges, "the file has more than 1000000 values after its aliases are expanded" },
        { Repeat("#", (1024 * 1024) + 1), "the configuration file is larger than 1024 KiB; is this the right file?" },
    };

    [Theory]
    [MemberData(nameof(Texts))]
    public async Task A_text_that_exceeds_the_parser_limits_is_rejected(string yaml, string message) =>
        Assert.Contains(message, Assert.Single(await ErrorsOf(yaml)).Message, StringComparison.Ordinal);

    [Fact]
    public async Task A_long_error_list_is_truncated()
    {
        IReadOnlyList<ConfigurationError> errors = await ErrorsOf($"workers: [{Repeat("0,", 50_000)}]");
        Assert.Equal(101, errors.Count);
        Assert.Equal("49900 more errors are not shown", errors[^1].Message);
    }

    [Fact]
    public async Task Long_keys_and_values_are_shortened_in_messages() =>
        Assert.All(
            await ErrorsOf($"seed: {Repeat("9", 300_000)}\n? {Repeat("k", 300_000)}\n: 1"),
            e => Assert.InRange(e.Message.Length, 1, 500));

    [Fact]
    public async Task Ten_thousand_workers_load()
    {
        string nodes = string.Concat(Enumerable.Range(0, 10_000).Select(i => $"- {{name: w{i}, host: w{i}.example.org, port: 45000}}\n"));
        DpwaOptions options = await Task.Run(() => DpwaOptions.Parse("workers:\n" + nodes), TestContext.Current.CancellationToken);
        Assert.Equal(10_000, options.Workers.Count);
    }

    private static string Repeat(string text, int times) => new StringBuilder().Insert(0, text, times).ToString();

    private static Task<IReadOnlyList<ConfigurationError>> ErrorsOf(string yaml) =>
        Task.Run(() => Configs.ErrorsOf(yaml), TestContext.Current.CancellationToken);
}
