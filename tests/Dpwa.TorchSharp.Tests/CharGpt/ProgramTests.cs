using System.Diagnostics;
using System.Text.Json;
using Dpwa.Examples;
using Dpwa.Examples.CharGpt.Model;
using Dpwa.TorchSharp.Tests.Vision;
using TorchSharp;
using TorchSharp.Modules;

namespace Dpwa.TorchSharp.Tests.CharGpt;

/// <summary>Runs the program as its users do, with a tiny model and a short text.</summary>
[Collection(nameof(VisionCollection))]
public sealed class ProgramTests : IDisposable
{
    private const int TimeLimit = 180_000;
    private static readonly string[] Tiny =
    ["--layers", "1", "--heads", "1", "--embed", "8", "--context", "8", "--batch-size", "2"];
    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Theory(Timeout = TimeLimit)]
    [InlineData("dpwa", 1)]
    [InlineData("ad-psgd", 2)]
    public async Task Workers_train_together_and_one_alone(string method, int every)
    {
        const int steps = 20;
        (int code, string output, string errors) = await RunAsync([
            .. Tiny, "--steps", $"{steps}", "--workers", "2", "--method", method, "--exchange-every", $"{every}",
            "--data", WriteText(), "--sample", "10", "--json",
        ]);
        Assert.True(code == 0, errors);
        JsonElement result = JsonDocument.Parse(output).RootElement;
        long bytes = sizeof(float) * result.GetProperty("parameters").GetInt64();
        Assert.Equal(
            (method, every, 10), (Text(result, "method"), result.GetProperty("exchange_every").GetInt32(), Text(result, "sample").Length));
        Assert.Equal(["w1", "w2"], result.GetProperty("workers").EnumerateArray().Select(w => Text(w, "name")));
        foreach (JsonElement worker in result.GetProperty("workers").EnumerateArray())
        {
            // The timing decides how often the other worker was running and had a new snapshot. In a swap, both count.
            long exchanges = worker.GetProperty("exchanges").GetInt64();
            Assert.InRange(exchanges, 0, 2 * steps / every);
            Assert.InRange(worker.GetProperty("bytes_received").GetInt64(), bytes * exchanges, long.MaxValue);
            AssertLoss(worker, "validation_loss");
        }

        AssertLoss(result, "mean_validation_loss");
        Assert.Equal(0, result.GetProperty("alone").GetProperty("exchanges").GetInt64());
        AssertLoss(result.GetProperty("alone"), "validation_loss");
    }

    [Fact(Timeout = TimeLimit)]
    public async Task A_worker_averages_with_its_peer()
    {
        string config = _directory.File("dpwa.yaml");
        LocalWorkers.WriteConfiguration(config, ["w1", "w2"]);
        using Gpt net = new(new GptShape(7, 8, 1, 1, 8), seed: 1);
        using AdamW optimizer = torch.optim.AdamW(net.parameters());
        using var peer = new DpwaTorchAdapter(net, "w2", DpwaOptions.Load(config), new() { Optimizer = optimizer });

        // The program trains until it is ended, so it cannot finish before its peer has begun.
        using Process worker = Start([.. Tiny, "--steps", $"{int.MaxValue}", "--name", "w1", "--config", config, "--data", WriteText()]);
        try
        {
            while (peer.Step(() => 0).Outcome != UpdateOutcome.Averaged)
            {
                Assert.False(worker.HasExited, "The worker has ended without an exchange.");
                await Task.Delay(10, TestContext.Current.CancellationToken);
            }
        }
        finally
        {
            worker.Kill(entireProcessTree: true);
        }
    }

    [Theory(Timeout = TimeLimit)]
    [InlineData("--embed must be a multiple", "--embed", "10", "--heads", "4")]
    [InlineData("DPWA_CONFIG", "--name", "w1")]
    [InlineData("--workers cannot be combined", "--name", "w1", "--config", "some.yaml", "--workers", "3")]
    [InlineData("too short for a context", "--context", "1000000")]
    [InlineData("gosgd", "--method", "unknown")]
    public async Task What_cannot_be_used_is_said_in_words(string words, params string[] arguments)
    {
        (int code, string output, string errors) = await RunAsync(arguments);
        Assert.Equal(2, code);
        Assert.Contains(words, errors, StringComparison.Ordinal);
        Assert.DoesNotContain("   at ", errors + output, StringComparison.Ordinal);
    }

    private string WriteText()
    {
        _directory.Write("text.txt", [.. Enumerable.Repeat("gossip!\n"u8.ToArray(), 100).SelectMany(line => line)]);
        return _directory.File("text.txt");
    }

    private static string Text(JsonElement of, string name) => of.GetProperty(name).GetString()!;

    /// <summary>
    /// Checks that a loss is between 0 and that of a random guess among 7 characters, plus some tolerance after only
    /// a few steps.
    /// </summary>
    private static void AssertLoss(JsonElement of, string name) => Assert.InRange(of.GetProperty(name).GetDouble(), 0, Math.Log(7) + 0.2);

    private static Process Start(string[] arguments)
    {
        var start = new ProcessStartInfo("dotnet", [Path.Combine(AppContext.BaseDirectory, "CharGpt.dll"), .. arguments])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        start.Environment.Remove("DPWA_NAME");
        start.Environment.Remove("DPWA_CONFIG");
        return Process.Start(start)!;
    }

    private static async Task<(int Code, string Output, string Errors)> RunAsync(string[] arguments)
    {
        using Process process = Start(arguments);
        try
        {
            Task<string> output = process.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken),
                errors = process.StandardError.ReadToEndAsync(TestContext.Current.CancellationToken);
            await process.WaitForExitAsync(TestContext.Current.CancellationToken);
            return (process.ExitCode, await output, await errors);
        }
        finally
        {
            process.Kill(entireProcessTree: true);
        }
    }
}
