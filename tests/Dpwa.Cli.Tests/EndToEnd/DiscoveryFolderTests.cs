using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.EndToEnd;

/// <summary>Tests worker processes that want the same name in one discovery folder.</summary>
public sealed class DiscoveryFolderTests : CommandTest
{
    [Fact]
    public async Task A_second_experiment_is_rejected_but_a_killed_worker_comes_back_at_once()
    {
        Folder.Write("dpwa.yaml", "discovery: {folder: members}");
        await using (DpwaProcess first = Start())
        {
            await first.Output.FirstAsync(line => line.Contains("has share"));
            await using DpwaProcess second = Start();

            Assert.NotEqual(0, await second.ExitCodeAsync());
            Assert.Contains("a worker named 'w1' is already running", second.ErrorText);
            Assert.DoesNotContain("has share", second.OutputText);
        }

        await using DpwaProcess restarted = Start();
        await restarted.Output.FirstAsync(line => line.Contains("has share"));
    }

    private DpwaProcess Start() => DpwaProcess.StartCommand(
        Folder.Location,
        new() { ["DPWA_CONFIG"] = "dpwa.yaml", ["DPWA_RANK"] = "0", ["DPWA_WORLD_SIZE"] = "2" },
        "dotnet", DpwaProcess.Worker, "member", "end");
}
