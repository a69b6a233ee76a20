using System.Net;
using Dpwa.Ranks;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Support;

/// <summary>Tests of a run with a token. Each of its machines is a process with its own folders for logs and keys.</summary>
public abstract class TokenTest : CommandTest
{
    private protected int Port { get; } = FreePorts.FindRange(IPAddress.Any, 1);

    private protected static async Task<string> TokenAsync(DpwaProcess inviter) =>
        (await inviter.Output.FirstAsync(line => line.Contains("--join"))).Trim().Split(' ')[3];

    private protected DpwaProcess Start(string machine, params string[] options) =>
        StartOn(machine, ["run", "--logs", machine, .. options, "--", "dotnet", DpwaProcess.Worker, "member", "end"]);

    private protected DpwaProcess StartOn(string machine, params string[] arguments) =>
        DpwaProcess.StartCommand(Folder.Location, Home(machine), ["dotnet", DpwaProcess.PathOf("Dpwa.Cli.dll"), .. arguments]);

    private protected string NewToken(int workers = 3) =>
        JoinToken.Of(JoinToken.NewKey(), workers, new WorkerAddress("", "127.0.0.1", Port))!.Encode();

    private protected Dictionary<string, string> Home(string machine)
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Only Linux lets a test choose the folder for the key.");
        return new() { ["XDG_DATA_HOME"] = Folder[$"{machine}-data"] };
    }
}
