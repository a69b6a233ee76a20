using Dpwa.Cli;
using Dpwa.Cli.Run;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Long.Tests.Commands;

/// <summary>A run does not depend on its log directory.</summary>
public sealed class LostLogsTests : CommandTest
{
    // Fails once when the file 'crash' appears, and then needs its configuration again.
    private const string Script = """
        grep -q workers $DPWA_CONFIG && echo start $DPWA_RESTART_COUNT
        until [ -e crash ]; do sleep 0.05; done; rm crash; exit 1
        """;

    private string Logs => Folder["dpwa-logs"];

    [Theory]
    [InlineData("deleted", false)]
    [InlineData("deleted", true)]
    [InlineData("replaced by an old one", false)]
    [InlineData("replaced by a file", true)]
    [InlineData("never writable", false)]
    [InlineData("deleted, and no home", false)]
    public async Task Workers_restart_and_commands_find_the_run(string logs, bool invites)
    {
        TestLimits.NeedsLinux();
        string data = logs.Contains("no home") ? Folder.Write("file", "") : Folder["data"];
        Dictionary<string, string> home = new() { ["XDG_DATA_HOME"] = data };
        if (logs is "never writable") Folder.Write("dpwa-logs", "");
        string[] invite = invites ? ["--invite", "--port", $"{FreePorts.FindRange(System.Net.IPAddress.Any, 1)}"] : [];
        await using var run = DpwaProcess.StartCommand(Folder.Location, home, [
            "dotnet", DpwaProcess.PathOf("Dpwa.Cli.dll"), "run", "--workers", "1", "--restart", "on-failure", .. invite,
            "--", "sh", "-c", Script]);
        await run.Output.FirstAsync(line => line.EndsWith("| start 0", StringComparison.Ordinal));

        if (Directory.Exists(Logs)) Directory.Move(Logs, Folder["gone"]);
        if (logs is "replaced by a file") File.WriteAllText(Logs, "");
        if (logs is "replaced by an old one")
        {
            Directory.CreateDirectory(Logs);
            new LaunchRecord("old", new(1, "long ago"), GraceSeconds: 1, Environment.MachineName).Write(Logs);
            Folder.Write("dpwa-logs/dpwa-run.yaml", "invalid");
        }

        Folder.Write("crash", "");
        await run.Output.FirstAsync(line => line.EndsWith("| start 1", StringComparison.Ordinal));
        Assert.Contains("The workers are starting", await OutputOfAsync("status", "--timeout", "60"));
        if (invites) Assert.StartsWith("dpwa1-", await OutputOfAsync("token"));
        Assert.Contains($"Stopped the run (pid {run.Id})", await OutputOfAsync("stop"));
        Assert.Equal(143, await run.ExitCodeAsync());
        if (!File.Exists(Logs)) Assert.Contains("start 1", File.ReadLines(Path.Combine(Logs, "w1.log")));

        async Task<string> OutputOfAsync(params string[] arguments)
        {
            await using DpwaProcess command = await DpwaProcess.RunAsync(Folder.Location, home, arguments);
            return command.OutputText;
        }
    }

    [Fact]
    public void A_run_keeps_its_directory_and_its_joined_runs_when_the_logs_are_deleted()
    {
        TestLimits.NeedsLinux();
        using var first = LogDirectory.Claim(Logs, TimeSpan.Zero);
        first.UseConfig(Folder["dpwa.yaml"]);
        using var joined = LogDirectory.Claim(Logs, TimeSpan.Zero, "w2");

        Directory.Delete(Logs, recursive: true);

        Assert.Throws<LaunchException>(() => LogDirectory.Claim(Logs, TimeSpan.Zero));
        Assert.Equal([joined.Location], LogDirectory.Joined(Logs));
    }
}
