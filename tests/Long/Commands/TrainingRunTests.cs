using System.Text.Json;
using Dpwa.Cli.Tests.EndToEnd;
using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;

namespace Dpwa.Long.Tests.Commands;

/// <summary>Trains tests/Digits with <c>dpwa run</c> until workers know digits that only others have seen.</summary>
public sealed class TrainingRunTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("dpwa")]
    [InlineData("gosgd")]
    public async Task Workers_that_see_two_or_three_of_the_digits_learn_all_ten_from_each_other(string method)
    {
        TestLimits.NeedsLinux();
        await DigitsRun.LearnsAllTenAsync(_folder.Location, method);
    }

    [Fact]
    public async Task Without_exchanges_none_learns_more_than_its_own_digits()
    {
        TestLimits.NeedsLinux();

        const long firstWeights = 9664;

        // One that starts late copies the model of another, so nobody publishes more than the first weights, which all have.
        // Sparse gossip would keep its streams open even without exchanges, and report a failure when a peer has exited.
        const string settings = "method: ad-psgd\nfetch_probability: 0\nexchange_every: 1000";
        JsonElement[] results = await DigitsRun.RunAsync(_folder.Location, settings, pause: 0);

        Assert.All(results, result =>
        {
            Assert.InRange(result.GetProperty("test_accuracy").GetDouble(), 0.05, 0.45);
            Assert.Equal((0, 0), (result.GetProperty("averaged").GetInt32(), result.GetProperty("without").GetInt32()));
            Assert.Contains(result.GetProperty("bytes_received").GetInt64(), new long[] { 0, firstWeights });
        });
    }

    [Fact]
    public async Task Each_task_starts_the_worker_of_its_rank_and_they_find_each_other()
    {
        TestLimits.NeedsLinux();
        string digits = Path.Combine(AppContext.BaseDirectory, "Digits.dll");

        DpwaProcess[] tasks = await Task.WhenAll(
            Enumerable
                .Range(0, 2)
                .Select(rank =>
                    DpwaProcess.RunAsync(
                        _folder.Location, SchedulerTests.Variables(rank), "run", "--", "dotnet", digits, "--steps", "1000", "--pause", "10")
                ));

        Assert.All(tasks, task => Assert.True(task.ExitCode == 0, task.OutputText + task.ErrorText));
        Assert.Contains(
            "This worker is rank1, with rank 1 and world size 2 (from mpirun). It finds its peers through the "
                + "folder", File.ReadAllText(_folder["dpwa-logs/7-1/launcher.log"]), StringComparison.Ordinal);
        Assert.All(tasks, task => Assert.DoesNotContain("averaged in 0 steps", task.OutputText, StringComparison.Ordinal));
        Assert.All([0, 1], rank => Assert.True(File.Exists(_folder[$"dpwa-logs/7-{rank}/rank{rank}.log"])));
        foreach (DpwaProcess task in tasks) await task.DisposeAsync();
    }
}
