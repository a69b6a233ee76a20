using System.Net;
using System.Text.Json;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.EndToEnd;

/// <summary>
/// Four workers of tests/Digits, started with <c>dpwa run</c>, each of which has images of two to four digits.
/// </summary>
internal static class DigitsRun
{
    private const int Workers = 4;

    public static async Task LearnsAllTenAsync(string folder, string method)
    {
        JsonElement[] results = await RunAsync(folder, $"method: {method}", pause: 10);

        Assert.All(results, result =>
        {
            // Alone, a worker would classify at most 40 % correctly.
            Assert.InRange(result.GetProperty("labels").GetInt32(), 1, 4);
            Assert.InRange(result.GetProperty("test_accuracy").GetDouble(), 0.7, 1);
            Assert.NotEqual(0, result.GetProperty("averaged").GetInt32());
            Assert.NotEqual(0, result.GetProperty("bytes_received").GetInt64());
        });
    }

    /// <summary>Returns the result of each worker.</summary>
    public static async Task<JsonElement[]> RunAsync(
        string folder, string setting, int pause, int steps = 600, Action<DpwaProcess>? check = null)
    {
        int port = FreePorts.FindRange(IPAddress.Loopback, Workers);
        string workers = string.Concat(
            Enumerable.Range(0, Workers).Select(i => $"  - {{name: w{i + 1}, host: 127.0.0.1, port: {port + i}}}\n"));
        File.WriteAllText(
            Path.Combine(folder, "dpwa.yaml"), $"workers:\n{workers}{setting}\ntransport: tcp\nseed: 1\ntimeout_ms: 60000\n");

        // The pause makes the run last several seconds, so a worker that a busy machine starts late still finds the
        // others.
        await using DpwaProcess run = await DpwaProcess.RunAsync(
            folder,
            ["run", "--", "dotnet", DpwaProcess.PathOf("Digits.dll"), "--non-iid", "--steps", $"{steps}", "--pause", $"{pause}", "--json"]);

        Assert.True(run.ExitCode == 0, run.OutputText + run.ErrorText);
        check?.Invoke(run);
        IEnumerable<IEnumerable<string>> logs =
            Enumerable.Range(1, Workers).Select(i => File.ReadLines(Path.Combine(folder, $"dpwa-logs/w{i}.log")));
        return [.. logs.Select(log => JsonDocument.Parse(log.Single(line => line.StartsWith('{'))).RootElement)];
    }
}
