using System.Net;
using Dpwa.Cli.Tests.Support;
using Dpwa.Ranks;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Run;

public sealed class UnknownVariableTests : CommandTest
{
    private static readonly string[] Worker = ["dotnet", DpwaProcess.Worker, "1"];

    [Fact]
    public async Task A_launch_warns_once_and_its_workers_warn_only_of_what_the_command_has_set()
    {
        Folder.Write("dpwa.yaml", "cluster_key: {environment: DPWA_OUR_SECRET}\n");
        Dictionary<string, string> variables = new() { ["DPWA_SCALELR"] = "0", ["DPWA_OUR_SECRET"] = JoinToken.NewKey() };

        Command run = await Command.RunAsync(Folder.Location, variables, ["run", "--workers", "2", "env", "DPWA_EXLCUDE=x", .. Worker]);

        string[] lines = [.. run.Output.All, .. run.Error.All];
        string log = File.ReadAllText(Folder["dpwa-logs/w2.log"]);
        Assert.Equal(0, run.ExitCode);
        Assert.Single(lines, line => line.Contains("Did you mean DPWA_SCALE_LR?"));
        Assert.DoesNotContain(lines, line => line.Contains("DPWA_OUR_SECRET"));
        Assert.DoesNotContain("DPWA_SCALELR", log);
        Assert.Contains("Did you mean DPWA_EXCLUDE?", log);
    }

    [Fact]
    public async Task A_program_without_the_launcher_warns_by_itself()
    {
        await DpwaAsync("init", "--workers", "1", "--port", $"{FreePorts.FindRange(IPAddress.Loopback, 1)}");
        Dictionary<string, string> variables = new() { ["DPWA_SCALELR"] = "0", ["DPWA_NAME"] = "w1", ["DPWA_CONFIG"] = "dpwa.yaml" };

        await using var program = DpwaProcess.StartCommand(Folder.Location, variables, Worker);

        Assert.Equal(0, await program.ExitCodeAsync());
        Assert.Single(program.Output.All.Concat(program.Error.All), line => line.Contains("Did you mean DPWA_SCALE_LR?"));
    }
}
