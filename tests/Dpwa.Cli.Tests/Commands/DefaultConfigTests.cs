using System.Net;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Commands;

/// <summary>Tests which file the commands read without <c>--config</c>.</summary>
public sealed class DefaultConfigTests : CommandTest
{
    [Fact]
    public async Task The_settings_of_dpwa_yml_reach_the_workers()
    {
        TestLimits.NeedsLinux();
        Folder.Write("dpwa.yml", "max_upload: 500 kbit/s\n");

        Assert.Contains("max_upload: 0.5", (await DpwaAsync("run", "--workers", "1", "--", "cat", "{config}")).OutputText);
        Assert.Contains("dpwa.yml is valid", (await DpwaAsync("check")).OutputText);
    }

    [Fact]
    public async Task Init_writes_no_second_file_beside_dpwa_yml()
    {
        Folder.Write("dpwa.yml", "max_upload: 5\n");

        Command refused = await DpwaAsync("init");
        await DpwaAsync("init", "--force", "--workers", "2", "--port", $"{FreePorts.FindRange(IPAddress.Loopback, 2)}");

        Assert.Contains("dpwa.yml already exists", refused.ErrorText);
        Assert.Contains("dpwa.yml is valid: 2 workers", (await DpwaAsync("check")).OutputText);
    }

    [Theory]
    [InlineData("run --workers 2 -- dotnet")]
    [InlineData("run --estimate -- dotnet")]
    [InlineData("run --invite --workers 2 --address 127.0.0.1 -- dotnet")]
    [InlineData("check")]
    [InlineData("status")]
    [InlineData("init --force")]
    public async Task A_file_of_each_name_is_an_error(string command)
    {
        Folder.Write("dpwa.yaml", "");
        Folder.Write("dpwa.yml", "");

        Command dpwa = await DpwaAsync(command.Split(' '));

        Assert.Equal(2, dpwa.ExitCode);
        Assert.Contains("dpwa.yaml: there is also dpwa.yml", dpwa.ErrorText);
    }

    [Fact]
    public async Task A_file_that_is_named_needs_no_choice()
    {
        Folder.Write("dpwa.yaml", "");
        Folder.Write("dpwa.yml", "");

        Assert.Contains("dpwa.yml is valid", (await DpwaAsync("check", "--config", "dpwa.yml")).OutputText);
    }

    [Fact]
    public async Task A_file_that_is_commented_out_means_the_defaults()
    {
        TestLimits.NeedsLinux();
        Folder.Write("dpwa.yaml", "# max_upload: 5\n");

        Command run = await DpwaAsync("run", "--workers", "1", "--", "cat", "{config}");

        Assert.Equal(0, run.ExitCode);
        Assert.Contains("method: auto", run.OutputText);
        Assert.DoesNotContain("max_upload", run.OutputText);
        Assert.Contains("dpwa.yaml lists no workers. Pass --workers N", (await DpwaAsync("run", "--", "cat")).ErrorText);
        Assert.Contains("dpwa.yaml lists no workers. To watch a run", (await DpwaAsync("status")).ErrorText);
    }
}
