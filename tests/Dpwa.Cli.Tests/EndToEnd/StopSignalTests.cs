using System.Diagnostics;
using System.Net;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.EndToEnd;

/// <summary>
/// Signals to a worker that <c>dpwa run</c> has not started, also if it is the first process of a container. Linux does
/// not end that process by a signal that it does not handle.
/// </summary>
public sealed class StopSignalTests : CommandTest
{
    private static readonly string[] AsProcessOne = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"];

    [Theory]
    [InlineData("TERM", false)]
    [InlineData("TERM", true)]
    [InlineData("HUP", false)]
    public async Task A_signaled_worker_ends_its_loop_and_shuts_down_cleanly(string signal, bool isProcessOne)
    {
        await using DpwaProcess worker = Start(isProcessOne ? AsProcessOne : []);
        await worker.Output.FirstAsync(line => line.StartsWith("step 2 ", StringComparison.Ordinal));
        int id = isProcessOne ? (await Children.WaitAsync(worker.Id, 1, DpwaProcess.Worker))[0] : worker.Id;

        // Like the command timeout, which signals the process and immediately afterwards its group.
        await Signals.SendAsync(signal, id, id);

        Assert.Equal(0, await worker.ExitCodeAsync());
        Assert.Equal("ended", worker.Output.All[^1]);
    }

    [Fact]
    public async Task Under_nohup_a_worker_outlives_its_terminal()
    {
        await using DpwaProcess worker = Start(["nohup"]);
        await worker.Output.FirstAsync(line => line.StartsWith("step 2 ", StringComparison.Ordinal));

        await worker.SignalAsync("HUP");

        int steps = worker.Output.All.Count;
        await worker.Output.FirstAsync(line => line.StartsWith($"step {steps + 10} ", StringComparison.Ordinal));
        await worker.SignalAsync("TERM");
        Assert.Equal(0, await worker.ExitCodeAsync());
    }

    /// <summary>This mode of the worker does not use <c>StopSignal</c>.</summary>
    [Theory]
    [InlineData(false, 128 + 15)]
    [InlineData(true, 128 + 15)]
    [InlineData(true, 3, "handled")]
    public async Task A_signal_ends_a_program_unless_it_has_its_own_handler(
        bool isProcessOne, int exitCode, params string[] handled)
    {
        await using DpwaProcess worker = Start(isProcessOne ? AsProcessOne : [], ["endless", .. handled]);
        await worker.Output.FirstAsync(line => line == "training");
        int id = isProcessOne ? (await Children.WaitAsync(worker.Id, 1, DpwaProcess.Worker))[0] : worker.Id;

        await Signals.SendAsync("TERM", id);

        Assert.Equal(exitCode, await worker.ExitCodeAsync());
    }

    private DpwaProcess Start(string[] prefix, params string[] arguments)
    {
        TestLimits.NeedsLinux();
        if (prefix == AsProcessOne)
        {
            using var trial = Process.Start(AsProcessOne[0], [.. AsProcessOne[1..], "true"]);
            trial.WaitForExit();
            Assert.SkipWhen(trial.ExitCode != 0, "This system does not let tests make process namespaces; root may.");
        }

        int port = FreePorts.FindRange(IPAddress.Loopback, 1);
        string config = Folder.Write("dpwa.yaml", $"workers: [{{name: w1, host: 127.0.0.1, port: {port}}}]");
        return DpwaProcess.StartCommand(
            Folder.Location,
            new() { ["DPWA_NAME"] = "w1", ["DPWA_CONFIG"] = config },
            [.. prefix, "dotnet", DpwaProcess.Worker, .. arguments]);
    }
}
