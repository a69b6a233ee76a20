using System.Net;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Commands;

public sealed class InitTests : CommandTest
{
    public static TheoryData<string> Methods => [.. GossipMethods.Names];

    [Fact]
    public async Task Init_writes_a_valid_file_and_overwrites_only_with_force()
    {
        Folder.Write("dpwa.yaml", "mine");
        int port = FreePorts.FindRange(IPAddress.Loopback, 3);

        Command refused = await DpwaAsync("init");
        Assert.Equal((2, "mine"), (refused.ExitCode, File.ReadAllText(Folder["dpwa.yaml"])));
        Assert.Contains("--force", refused.ErrorText);

        Command forced = await DpwaAsync("init", "--workers", "3", "--port", $"{port}", "--force");
        Command check = await DpwaAsync("check");
        Assert.Equal((0, 0), (forced.ExitCode, check.ExitCode));
        Assert.Contains("dpwa.yaml is valid: 3 workers", check.OutputText);
        Assert.Equal(3, check.Output.All.Count(line => line.Contains("not running")));
    }

    [Fact]
    public async Task The_upload_limit_can_be_uncommented_and_check_shows_it()
    {
        await DpwaAsync("init", "--workers", "2", "--port", $"{FreePorts.FindRange(IPAddress.Loopback, 2)}");
        Folder.Write("dpwa.yaml", File.ReadAllText(Folder["dpwa.yaml"]).Replace("# max_upload", "max_upload"));

        Assert.Contains("2 workers, method auto, upload limited to 100 Mbit/s per worker.", (await DpwaAsync("check")).OutputText);
    }

    [Theory]
    [InlineData("train.py", "dpwa run train.py")]
    [InlineData("MyTraining.csproj", "dpwa run out/MyTraining.dll")]
    public async Task The_next_step_fits_the_language_of_the_folder(string file, string expected)
    {
        Folder.Write(file, "");

        Command init = await DpwaAsync("init", "--workers", "2");

        Assert.Contains(expected, init.OutputText + init.ErrorText);
    }

    /// <summary>No other line of the file overrides what the method sets.</summary>
    [Theory]
    [MemberData(nameof(Methods))]
    public async Task Changing_the_method_in_the_template_gives_that_methods_defaults(string method)
    {
        await DpwaAsync("init", "--workers", "12", "--host", "::1", "--port", "24000");
        string text = File.ReadAllText(Folder["dpwa.yaml"]).Replace("method: auto", $"method: {method}");

        var options = DpwaOptions.Parse(text);

        Assert.Equal(Enumerable.Range(0, 12).Select(i => new WorkerAddress($"w{i + 1}", "::1", 24_000 + i)), options.Workers);
        Assert.Equal(GossipMethods.Options(method) with { Workers = options.Workers }, options);
    }
}
