using System.Text.Json;
using Dpwa.Cli;
using Dpwa.Cli.Tests;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Long.Tests.Commands;

/// <summary>Tests <c>dpwa bench</c> with real workers.</summary>
public sealed class BenchTests : CommandTest
{
    private static readonly string[] Small = ["--size", "400kB", "--tensors", "7", "--steps", "6"];

    [Theory(Timeout = TestLimits.Milliseconds)]
    [InlineData("tcp", "dpwa", "--method", "dpwa", "--train-ms", "0", "--workers", "3", "--transport", "tcp")]
    [InlineData("tcp", "ad-psgd", "--train-ms", "10", "--transport", "tcp")]
    [InlineData("shared_memory", "ad-psgd", "--train-ms", "10", "--transport", "shared_memory")]
    public async Task Programs_find_every_figure_that_they_rely_on(string transport, string method, params string[] options)
    {
        await using DpwaProcess dpwa = await DpwaProcess.RunAsync(Folder.Location, ["bench", .. Small, .. options, "--json"]);

        Assert.True(dpwa.ExitCode == 0, dpwa.ErrorText);
        JsonElement answer = JsonDocument.Parse(dpwa.OutputText).RootElement;
        Assert.Equal((transport, method), (Text("transport"), Text("method")));
        Assert.Equal((400_000, 7, 6), (Number("bytes"), Number("tensors"), Number("steps")));
        Assert.InRange(Number("payload_bytes"), 400_000, 440_000);
        Assert.Equal(6 * Number("workers"), Number("measured_exchanges"));
        foreach (string name in new[] { "exchange_ms", "blocked_ms", "lost_ms" })
            Assert.True(
                answer.GetProperty(name).GetProperty("median").GetDouble() <= answer.GetProperty(name).GetProperty("p99").GetDouble(),
                name);
        Assert.True(answer.GetProperty("blocked_ms").GetProperty("median").GetDouble() > 0);
        Assert.True(double.IsFinite(Number("cpu_ms")) && Number("received_per_step") > 0 && Number("allocated_bytes_per_step") >= 0);
        Assert.True(Number("mb_per_s") > 0);

        string? Text(string name) => answer.GetProperty(name).GetString();
        double Number(string name) => answer.GetProperty(name).GetDouble();
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task The_table_says_what_was_measured()
    {
        await using DpwaProcess dpwa = await DpwaProcess.RunAsync(Folder.Location, ["bench", .. Small]);

        Assert.Equal(0, dpwa.ExitCode);
        Assert.Contains("2 workers exchange 400.0 kB in 7 tensors: method ad-psgd", dpwa.OutputText);
        foreach (string row in new[] { "exchange in the background", "training blocked", "step time overhead" })
            Assert.Matches($@"\| {row} +\| +-?[\d.,]+ ms \| +-?[\d.,]+ ms \|", dpwa.OutputText);
    }

    [Theory(Timeout = TestLimits.Milliseconds)]
    [InlineData("KILL", true)]
    [InlineData("TERM", false)]
    public async Task When_a_worker_or_the_command_ends_no_other_worker_stays(string signal, bool isWorker)
    {
        TestLimits.NeedsLinux();
        await using DpwaProcess dpwa = StartDpwa("bench", "--size", "4MB", "--steps", "100000");
        int[] workers = await Children.WaitAsync(dpwa.Id, 2, "--worker");

        await Signals.SendAsync(signal, isWorker ? workers[1] : dpwa.Id);

        Assert.NotEqual(0, await dpwa.ExitCodeAsync());
        if (isWorker) Assert.Contains("w2 exited before the benchmark finished", dpwa.ErrorText);
        foreach (int worker in workers) await Signals.EndOfAsync(worker);
    }

    [Theory]
    [InlineData("45MB", 45_000_000L)]
    [InlineData("1.5 gb", 1_500_000_000L)]
    [InlineData("64MiB", 64L * 1024 * 1024)]
    [InlineData("4096", 4096L)]
    [InlineData("MB", null)]
    [InlineData("0", null)]
    [InlineData("1,5MB", null)]
    [InlineData("1.5.2MB", null)]
    [InlineData("1e3", null)]
    [InlineData("99999999999GB", null)]
    public void Sizes_have_decimal_or_binary_units(string text, long? bytes) => Assert.Equal(bytes, Quantity.ParseBytes(text));
}
