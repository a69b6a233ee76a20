using System.Net;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.EndToEnd;

/// <summary>Two users of one machine with the same configuration, which names no key. Each is a process with a home of its own.</summary>
public sealed class TwoUsersTests : CommandTest
{
    private static readonly string[] Worker = ["--", "dotnet", DpwaProcess.Worker];

    [Fact]
    public async Task Another_user_can_neither_watch_nor_join_a_run_until_the_key_is_copied()
    {
        TestLimits.NeedsLinux();
        int port = FreePorts.FindRange(IPAddress.Loopback, 2);
        Folder.Write(
            "dpwa.yaml",
            $"timeout_ms: 60000\nworkers: [{{name: w1, host: 127.0.0.1, port: {port}}}, {{name: w2, host: 127.0.0.1, port: {port + 1}}}]");
        await using DpwaProcess own = Start("ada", ["run", "--logs", "ada-logs", "--names", "w1", .. Worker]);
        await own.Output.FirstAsync(line => line.Contains("NoPeer"));

        await using DpwaProcess ownStatus = Start("ada", "status", "--timeout", "60");
        await using DpwaProcess otherStatus = Start("bob", "status", "--timeout", "60");
        await using DpwaProcess refused = Start("bob", ["run", "--logs", "bob-logs", "--names", "w2", .. Worker]);
        await ownStatus.ExitCodeAsync();
        await otherStatus.ExitCodeAsync();
        Assert.Contains("1 of 2 workers running", ownStatus.OutputText);
        Assert.Contains("auth failed", otherStatus.OutputText);
        Assert.NotEqual(0, await refused.ExitCodeAsync());
        Assert.Contains("scp -p 127.0.0.1:.dpwa.key ./bob/.dpwa.key", refused.OutputText + refused.ErrorText);
        Assert.DoesNotContain("Averaged", own.OutputText);

        File.Copy(Folder["ada/.dpwa.key"], Folder["bob/.dpwa.key"], overwrite: true);
        await using DpwaProcess admitted = Start("bob", ["run", "--logs", "bob-logs", "--names", "w2", .. Worker]);
        await own.Output.FirstAsync(line => line.Contains("Averaged w2"));
    }

    private DpwaProcess Start(string user, params string[] arguments) => DpwaProcess.StartCommand(
        Folder.Location,
        new() { ["HOME"] = Directory.CreateDirectory(Folder[user]).FullName, ["DPWA_CLUSTER_KEY"] = "" },
        ["dotnet", DpwaProcess.PathOf("Dpwa.Cli.dll"), .. arguments]);
}
