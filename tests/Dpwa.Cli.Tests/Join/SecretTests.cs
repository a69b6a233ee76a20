using System.Runtime.Versioning;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Join;

public sealed class SecretTests : TokenTest
{
    [Theory]
    [InlineData("TOKEN")]
    [InlineData("pull TOKEN")]
    [InlineData("pull model.safetensors TOKEN")]
    [InlineData("pull --join TOKEN model.safetensors")]
    [InlineData("pull --run TOKEN model.safetensors")]
    [InlineData("relay TOKEN TOKEN")]
    [InlineData("relay TOKEN --keep TOKEN")]
    [InlineData("relay --port TOKEN")]
    [InlineData("status TOKEN")]
    [InlineData("status --config token.txt")]
    [InlineData("token --workers 2 TOKEN")]
    [InlineData("run --token=TOKEN -- true")]
    [InlineData("run --workers 1 -- TOKEN")]
    public async Task No_error_shows_a_token(string line)
    {
        string token = NewToken();
        File.WriteAllText(Folder["token.txt"], token);

        Command run = await DpwaAsync(line.Replace("TOKEN", token).Split(' '));

        Assert.Equal(2, run.ExitCode);
        Assert.DoesNotContain(token[6..14], run.OutputText + run.ErrorText);
    }

    [Theory]
    [InlineData("pull model.safetensors")]
    [InlineData("relay")]
    [InlineData("run --join -- true")]
    public async Task Every_command_reads_a_token_or_its_file_from_the_variable(string line)
    {
        File.WriteAllText(Folder["token.txt"], "dpwa1-cut");
        foreach (string value in new[] { "dpwa1-cut", "token.txt" })
        {
            Command run = await Command.RunAsync(Folder.Location, new() { ["DPWA_TOKEN"] = value }, line.Split(' '));
            Assert.Contains("The token is damaged", run.ErrorText);
        }
    }

    [Fact]
    [SupportedOSPlatform("linux")]
    public async Task Only_its_owner_can_read_the_file_that_a_token_is_written_to()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "It needs a POSIX shell.");
        string line = $"umask 022; dotnet '{DpwaProcess.PathOf("Dpwa.Cli.dll")}' token --workers 2 host > token.txt";
        await using var shell = DpwaProcess.StartCommand(Folder.Location, [], "sh", "-c", line);

        Assert.Equal(0, await shell.ExitCodeAsync());
        Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(Folder["token.txt"]));
        Assert.Equal(2, Dpwa.Ranks.JoinToken.Parse(File.ReadAllText(Folder["token.txt"])).Workers);
    }
}
