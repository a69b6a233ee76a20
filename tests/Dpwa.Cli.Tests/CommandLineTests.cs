using System.Text.Json;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests;

/// <summary>The help of all commands, and what they say about mistakes.</summary>
public sealed class CommandLineTests : CommandTest
{
    public static TheoryData<string> Commands => ["", .. DpwaCommandLine.Create().Subcommands.Select(command => command.Name)];

    [Theory]
    [MemberData(nameof(Commands))]
    public async Task The_help_of_every_command_matches_its_snapshot_and_ends_with_an_example(string name)
    {
        Command dpwa = await DpwaAsync([.. name.Split(' ', StringSplitOptions.RemoveEmptyEntries), "--help"]);

        Assert.Equal(0, dpwa.ExitCode);
        Assert.Contains($"  dpwa {name}", dpwa.OutputText[dpwa.OutputText.IndexOf("Examples:", StringComparison.Ordinal)..]);
        Snapshot.Matches($"help {name}".Trim().Replace(' ', '-'), dpwa.OutputText);
    }

    /// <summary>The file two.yaml has two workers.</summary>
    [Theory]
    [InlineData("Unknown command 'nonsense'", "nonsense")]
    [InlineData("write --config two.yaml", "check", "two.yaml")]
    [InlineData("--nonsense", "check", "--nonsense")]
    [InlineData("'--workers' as expected a number", "init", "--workers", "many")]
    [InlineData("--workers must be at least 1", "init", "--workers", "0")]
    [InlineData("between 1 and 65535", "init", "--workers", "2147483647")]
    [InlineData("is not a valid host name", "init", "--host", "x, port: 1 } #")]
    [InlineData("no-such-file.yaml", "status", "--config", "no-such-file.yaml")]
    [InlineData("--timeout must be at least 0.001", "status", "--timeout", "0")]
    [InlineData("workers must be at most 64", "token", "--workers", "65", "relay.example.com")]
    [InlineData("workers must be at most 64", "run", "--invite", "--workers", "65", "--", "dotnet")]
    [InlineData("--timeout must be at most 86400 seconds", "check", "--timeout", "1e10")]
    [InlineData("--timeout must", "check", "--timeout", "NaN")]
    [InlineData("--interval must", "top", "--interval", "0.01")]
    [InlineData("--rounds must", "top", "--rounds", "-1")]
    [InlineData("The program is missing", "run")]
    [InlineData("There is no dpwa.yaml in this directory", "run", "--", "sh")]
    [InlineData("Cannot find the program 'no-such-program'", "run", "--config", "two.yaml", "--", "no-such-program")]
    [InlineData("chmod +x", "run", "--config", "two.yaml", "--", "./two.yaml")]
    [InlineData("2 workers on this machine, but you asked for 3", "run", "--config", "two.yaml", "--workers", "3", "--", "true")]
    [InlineData("20000", "run", "--workers", "20000", "--", "sh")]
    [InlineData("--grace must", "run", "--workers", "1", "--grace", "5e6", "--", "sh")]
    [InlineData("--names and --workers", "run", "--names", "w1", "--workers", "2", "--", "true")]
    [InlineData("--names requires at least one", "run", "--names", ",", "--", "true")]
    [InlineData("did you mean 'w1'", "run", "--config", "two.yaml", "--names", "w11", "--", "true")]
    [InlineData("An argument is empty", "run", "--names", "", "--", "true")]
    [InlineData("--grace must", "stop", "--grace", "1e300")]
    [InlineData("not 'nowhere'", "dashboard", "--config", "two.yaml", "--listen", "nowhere")]
    [InlineData("not 'http://gpu1'", "dashboard", "--name", "http://gpu1")]
    [InlineData("missing.yaml", "dashboard", "missing.yaml")]
    public async Task Invalid_arguments_print_an_error_and_exit_with_2(string told, params string[] arguments)
    {
        Folder.Write("two.yaml", "workers: [{name: w1, host: 127.0.0.1, port: 23700}, {name: w2, host: 127.0.0.1, port: 23701}]\n");

        Command dpwa = await DpwaAsync(arguments);

        Assert.Equal(2, dpwa.ExitCode);
        Assert.NotEmpty(dpwa.ErrorText);
        Assert.Contains(told, dpwa.ErrorText);
        Assert.DoesNotContain("   at ", dpwa.ErrorText);
        Assert.DoesNotContain("Exception", dpwa.ErrorText);
    }

    [Fact]
    public async Task The_dashboard_prints_its_URL_and_stops_on_request()
    {
        await DpwaAsync("init", "--workers", "2");
        await using DpwaProcess dashboard = StartDpwa("dashboard", "--port", "0", "--json");
        using var output = JsonDocument.Parse(await dashboard.Output.FirstAsync(line => line.StartsWith('{')));
        var address = new Uri(new(output.RootElement.GetProperty("url").GetString()!), "api/cluster");

        using var client = new HttpClient();
        Assert.Contains("\"workers\":[\"w1\",\"w2\"]", await client.GetStringAsync(address, TestContext.Current.CancellationToken));
        Assert.True(File.Exists(Folder[".dpwa/runs.db"]));
        await dashboard.SignalAsync("TERM");
        Assert.Equal(0, await dashboard.ExitCodeAsync());
    }
}
