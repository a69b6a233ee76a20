using System.Net;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Dpwa.Cli.Output;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Output;

/// <summary>Output to files, to pipes whose reader stops, and to terminals of different sizes.</summary>
public sealed partial class OutputTests : CommandTest
{
    [Fact]
    public void An_infinite_rate_is_printed_as_text() =>
        Assert.Equal("""{"rate":"Infinity"}""", Json.ToLine(new JsonObject { ["rate"] = double.PositiveInfinity }));

    [Theory]
    [InlineData("--json")]
    [InlineData("")]
    public async Task Top_exits_cleanly_when_its_pipe_is_closed(string form)
    {
        TestLimits.NeedsLinux();
        await InitAsync();

        await using DpwaProcess shell = StartShell($"(dotnet {Dpwa} top {form} --interval 0.1 --timeout 0.1; echo ended $? >&2) | head -1");

        await shell.ExitCodeAsync();
        Assert.Equal("ended 0", shell.ErrorText);
        Assert.Single(shell.Output.All);
    }

    /// <summary>The text before and after it in the file is preserved.</summary>
    [Fact]
    public async Task Top_shares_an_output_file_with_other_writers()
    {
        TestLimits.NeedsLinux();
        await InitAsync();

        await using DpwaProcess shell = StartShell(
            $"(echo before; dotnet {Dpwa} top --json --rounds 2 --interval 0.1 --timeout 0.1; echo behind) > all");

        await shell.ExitCodeAsync();

        string[] lines = File.ReadAllLines(Folder["all"]);
        Assert.Equal(("before", "behind", 4), (lines[0], lines[^1], lines.Length));
        Assert.All(lines[1..^1], line => Assert.Matches("^{.*}$", line));
    }

    [Fact]
    public async Task Piped_messages_are_not_wrapped()
    {
        await using var web = new FixedResponseServer([]);
        string config = Folder.Write(
            $"{new string('x', 200)}.yaml", $"workers:\n  - {{name: w1, host: 127.0.0.1, port: {((IPEndPoint)web.EndPoint).Port}}}\n");

        Command check = await DpwaAsync("check", "--config", config, "--timeout", "60");

        Assert.Contains(check.Output.All, line =>
            line.StartsWith(config, StringComparison.Ordinal)
            && line.EndsWith("or the worker has reached its connection limit.", StringComparison.Ordinal)
        );
    }

    [Fact]
    public async Task Output_fits_a_narrow_terminal_and_keeps_its_last_column()
    {
        TestLimits.NeedsLinux();
        await InitAsync();

        // No worker is running.
        string text = await Terminal.RunAsync(Folder.Location, 30, 8, "top", "--rounds", "2", "--interval", "0.1", "--timeout", "0.1");

        string[] frames = text.Split("\e[?2026h")[1..];
        Assert.Equal(2, frames.Length);
        foreach (string frame in frames)
        {
            // The terminal itself adds a carriage return at the end of each line.
            string[] lines = [.. frame.Split("\r\n").Select(line => line.TrimEnd('\r'))];
            Assert.Equal(8, lines.Length);
            Assert.All(lines, line => Assert.InRange(Codes().Replace(line, "").Length, 0, 30));
            // Each line must be erased before its text is written. Otherwise, the last character of a line that fills
            // the width is lost.
            Assert.All(lines, line => Assert.Matches(@"^(\e\[H)?\e\[2K(?!.*\e\[\d?[JK])", line));
        }
    }

    [Theory]
    [InlineData("0.5", "--interval", "0.1")]
    [InlineData("2", "--interval", "5")]
    [InlineData("0.2", "--interval", "5", "--timeout", "0.2")]
    public async Task The_timeout_of_top_defaults_to_its_interval(string seconds, params string[] arguments)
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        Folder.Write("dpwa.yaml", $"workers: [{{name: w1, host: 127.0.0.1, port: {((IPEndPoint)silent.LocalEndpoint).Port}}}]\n");

        await using DpwaProcess top = await DpwaProcess.RunAsync(Folder.Location, ["top", "--json", "--rounds", "1", .. arguments]);

        // The time may run out before the connection is open, or afterwards.
        Assert.Contains($" within {seconds} s", top.OutputText);
    }

    private static string Dpwa => DpwaProcess.PathOf("Dpwa.Cli.dll");

    private DpwaProcess StartShell(string script) => DpwaProcess.StartCommand(Folder.Location, [], "sh", "-c", script);

    private async Task InitAsync() =>
        await DpwaAsync("init", "--workers", "2", "--port", $"{FreePorts.FindRange(IPAddress.Loopback, 2)}");

    [GeneratedRegex(@"\e\[[?\d;]*[a-zA-Z]")]
    private static partial Regex Codes();
}
