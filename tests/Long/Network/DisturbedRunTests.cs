using System.Globalization;
using System.Net;
using System.Text.Json;
using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;
using Dpwa.Transport.Sockets;

namespace Dpwa.Long.Tests.Network;

/// <summary>Three processes with batches of 8, 16 and 32. One starts late, one is killed and returns, and one is suspended.</summary>
public sealed class DisturbedRunTests(ITestOutputHelper output)
{
    private const int Samples = 60_000;

    [Fact]
    public async Task The_summary_agrees_with_the_programs_own_count_and_the_loss_is_that_of_an_undisturbed_run()
    {
        TestLimits.NeedsLinux();
        double[] usual = [await UndisturbedAsync(seed: 1), await UndisturbedAsync(seed: 2), await UndisturbedAsync(seed: 3)];

        await using var run = new Processes(seed: 1);
        run.Allow(0.15);
        (DpwaProcess w1, DpwaProcess killed) = (run.Start(1), run.Start(2));
        await Task.WhenAll(ReachAsync(w1, 0.15), ReachAsync(killed, 0));
        DpwaProcess w3 = run.Start(3);
        await ReachAsync(w3, 0);

        run.Allow(0.35);
        await ReachAsync(killed, 0.3);
        await killed.SignalAsync("KILL");
        await killed.ExitCodeAsync();
        run.Allow(0.45);
        await ReachAsync(w3, 0.45);
        DpwaProcess w2 = run.Start(2, restarts: 1);
        await ReachAsync(w2, 0);

        await w1.SignalAsync("STOP");
        run.Allow(0.85);
        await ReachAsync(w3, 0.85);
        await w1.SignalAsync("CONT");
        await ReachAsync(w1, 0.85);
        run.Allow(2);

        (RunSummary summary, double loss) = await ResultAsync(w1, w2, w3);
        output.WriteLine($"{summary}\nLoss {loss:F5}; undisturbed {string.Join(", ", usual.Select(one => $"{one:F5}"))}");
        Assert.Equal((RunOutcome.Completed, Samples, 0), (summary.Outcome, summary.SamplesRead, summary.SamplesUnread));
        Assert.Equal(Enumerable.Range(0, Samples), new[] { w1, killed, w2, w3 }.SelectMany(SamplesOf).Distinct().Order());
        Assert.Equal((SamplesOf(w1).Count(), SamplesOf(w3).Count()), (summary.Workers[0].Samples, summary.Workers[2].Samples));

        // The count of the steps since its last heartbeat has died with the first process, although their samples are in the ledger.
        Assert.Equal(Math.Max(0, summary.Workers.Sum(share => share.Samples) - Samples), summary.SamplesReadTwice);
        Assert.InRange(summary.Workers[1].Samples, SamplesOf(w2).Count(), SamplesOf(w2).Count() + SamplesOf(killed).Count());
        output.WriteLine($"w2 has counted {SamplesOf(killed).Count():N0} + {SamplesOf(w2).Count():N0} samples");

        // Three runs are too few to bound the spread, so a tenth is added to it. Half of the epoch would leave 40 % more.
        Assert.InRange(loss, 0, 1.1 * usual.Max());
    }

    private static async Task<double> UndisturbedAsync(int seed)
    {
        await using var run = new Processes(seed);
        run.Allow(0);
        DpwaProcess[] workers = [run.Start(1), run.Start(2), run.Start(3)];
        await Task.WhenAll(workers.Select(worker => ReachAsync(worker, 0)));
        run.Allow(2);
        return (await ResultAsync(workers)).Loss;
    }

    private static async Task<(RunSummary Summary, double Loss)> ResultAsync(params DpwaProcess[] workers)
    {
        foreach (DpwaProcess worker in workers)
            Assert.True(await worker.ExitCodeAsync() == 0, worker.ErrorText);
        string loss = Assert.Single(workers.Select(worker => Printed(worker, "loss").Single()).Distinct());
        return (JsonSerializer.Deserialize<RunSummary>(Printed(workers[0], "summary").Single())!, Number(loss));
    }

    private static Task<string> ReachAsync(DpwaProcess worker, double progress) =>
        worker.Output.FirstAsync(line => line.Split(' ') is ["at", var reached] && Number(reached) >= progress);

    private static IEnumerable<int> SamplesOf(DpwaProcess worker) =>
        Printed(worker, "read").SelectMany(line => line.Split(' ')).Select(sample => (int)Number(sample));

    private static IEnumerable<string> Printed(DpwaProcess worker, string word) =>
        worker.Output.All.Select(line => line.Split(' ', 2)).Where(parts => parts[0] == word).Select(parts => parts[1]);

    private static double Number(string text) => double.Parse(text, CultureInfo.InvariantCulture);

    private sealed class Processes : IAsyncDisposable
    {
        private readonly TemporaryFolder _folder = new();
        private readonly List<DpwaProcess> _started = [];
        private readonly int _seed;

        public Processes(int seed)
        {
            _seed = seed;
            int port = FreePorts.FindRange(IPAddress.Loopback, 3);
            IEnumerable<string> nodes = Enumerable.Range(0, 3).Select(i => $"  - {{name: w{i + 1}, host: 127.0.0.1, port: {port + i}}}");
            _folder.Write("dpwa.yaml", $"nodes:\n{string.Join('\n', nodes)}\n");
        }

        /// <summary>Lets the workers train up to a progress.</summary>
        public void Allow(double progress) =>
            File.Move(_folder.Write("next", progress.ToString(CultureInfo.InvariantCulture)), _folder["limit"], overwrite: true);

        public DpwaProcess Start(int worker, int restarts = 0)
        {
            Dictionary<string, string> variables = new()
            {
                ["DPWA_NAME"] = $"w{worker}",
                ["DPWA_CONFIG"] = _folder["dpwa.yaml"],
                ["DPWA_RESTART_COUNT"] = $"{restarts}",
            };
            _started.Add(DpwaProcess.StartCommand(
                _folder.Location, variables, "dotnet", DpwaProcess.Worker, "read", $"{Samples}", $"{4 << worker}", $"{_seed}"));
            return _started[^1];
        }

        public async ValueTask DisposeAsync()
        {
            foreach (DpwaProcess process in _started)
                await process.DisposeAsync();
            _folder.Dispose();
        }
    }
}
