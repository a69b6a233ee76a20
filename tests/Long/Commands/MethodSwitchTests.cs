using System.Net;
using System.Text.Json;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Long.Tests.Commands;

/// <summary>Observes a run in which <c>auto</c> changes the method.</summary>
public sealed class MethodSwitchTests : CommandTest
{
    [Fact]
    public async Task A_run_that_changes_to_sparse_gossip_shows_its_method_and_its_traffic()
    {
        TestLimits.NeedsLinux();
        await OutputAsync("init", "--workers", "2", "--port", $"{FreePorts.FindRange(IPAddress.Loopback, 2)}");

        // At this rate, sending the model takes 0.25 s.
        File.AppendAllText(Folder["dpwa.yaml"], "max_upload: 0.3\ntransport: tcp\ntimeout_ms: 60000\n");
        await using DpwaProcess run = StartDpwa("run", "--", "dotnet", DpwaProcess.PathOf("Digits.dll"), "--steps", "1000000");
        await run.Error.FirstAsync(line => line.Contains("uses sparse gossip"));

        // The figures exist only after each worker's first visits.
        JsonElement status;
        do
        {
            status = JsonDocument.Parse(await OutputAsync("status", "--json", "--timeout", "60")).RootElement;
        }
        while (!status.GetProperty("decisions").GetRawText().Contains("w1 and w2 use sparse gossip: each visits"));

        Assert.All(status.GetProperty("workers").EnumerateArray(), worker =>
        {
            Assert.Equal("sparse", worker.GetProperty("decisions").GetProperty("method").GetString());
            Assert.NotEqual(0, worker.GetProperty("bytesOut").GetInt64());
        });
        Assert.Contains("method auto (now sparse), upload limited to 0.3 Mbit/s", await OutputAsync("check", "--timeout", "60"));
    }

    private async Task<string> OutputAsync(params string[] arguments)
    {
        await using DpwaProcess dpwa = await DpwaProcess.RunAsync(Folder.Location, arguments);
        Assert.True(dpwa.ExitCode == 0, dpwa.OutputText + dpwa.ErrorText);
        return dpwa.OutputText;
    }
}
