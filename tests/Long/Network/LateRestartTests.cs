using System.Diagnostics;
using System.Globalization;
using System.Text.Json;
using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// A worker crashes late in the training, and <c>dpwa run --restart on-failure</c> starts it again with fresh weights. It must
/// not set the others back.
/// </summary>
public sealed class LateRestartTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Fact]
    public async Task One_crash_late_in_the_training_costs_no_accuracy()
    {
        TestLimits.NeedsLinux();
        string digits = Path.Combine(AppContext.BaseDirectory, "Digits.dll");
        await using var run = DpwaProcess.Start(
            _folder.Location, "run", "--workers", "3", "--restart", "on-failure", "--",
            "sh", "-c", $"echo $$ > {{name}}.pid; exec dotnet {digits} --non-iid --steps 3000 --pause 4 --test-every 100 --json");
        await run.Output.FirstAsync(line =>
            line.StartsWith("w2 ", StringComparison.Ordinal) && line.Contains("\"step\":2000,", StringComparison.Ordinal));

        using (var worker = Process.GetProcessById(int.Parse(File.ReadAllText(_folder["w2.pid"]), CultureInfo.InvariantCulture)))
            worker.Kill();

        Assert.Equal(0, await run.ExitCodeAsync());
        string[] workers = ["w1", "w2", "w3"];
        double[][] accuracies =
        [
            .. workers.Select(worker =>
                File.ReadLines(_folder[$"dpwa-logs/{worker}.log"])
                    .Where(line => line.Contains("test_loss", StringComparison.Ordinal))
                    .Select(Accuracy)
                    .ToArray()),
        ];
        double before = accuracies[0][19];
        Assert.InRange(before, 0.7, 1);
        Assert.All(accuracies, worker => Assert.All(worker[20..], accuracy => Assert.InRange(accuracy, before - 0.05, 1)));
    }

    private static double Accuracy(string line) =>
        JsonDocument.Parse(line[line.IndexOf('{', StringComparison.Ordinal)..]).RootElement.GetProperty("test_accuracy").GetDouble();
}
