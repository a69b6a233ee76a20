using System.Diagnostics;
using System.Globalization;
using System.Text.RegularExpressions;
using Dpwa.Examples.Demo;
using Dpwa.Tests.Shared;

namespace Dpwa.Long.Tests.Commands;

/// <summary>Runs the program in docs/tutorials/quickstart-dotnet.md for two epochs.</summary>
public sealed partial class GettingStartedTests : IDisposable
{
    private readonly TemporaryFolder _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task The_program_trains_alone_without_a_cluster()
    {
        (double accuracy, string errors) = await Run(name: null);
        Assert.InRange(accuracy, 85, 100);
        Assert.Contains("training alone", errors, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Three_processes_find_their_ranks_and_learn()
    {
        LocalWorkers.WriteConfiguration(_directory["dpwa.yaml"], ["w1", "w2", "w3"]);
        (double Accuracy, string Errors)[] workers = await Task.WhenAll(Run("w1"), Run("w2"), Run("w3"));

        Assert.All(workers, worker => Assert.InRange(worker.Accuracy, 85, 100));
        Assert.Contains("dpwa: 3 workers share", workers[0].Errors, StringComparison.Ordinal);
    }

    private async Task<(double Accuracy, string Errors)> Run(string? name)
    {
        string build = Path.GetRelativePath(Path.Combine(Repository.Root, "tests", "Long"), AppContext.BaseDirectory);
        string program = Path.Combine(Repository.Root, "examples", "GettingStarted", build, "GettingStarted.dll");
        var start = new ProcessStartInfo("dotnet", [program, "2"])
        {
            WorkingDirectory = _directory.Location,
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        start.Environment["DPWA_NAME"] = name;
        start.Environment["OMP_NUM_THREADS"] = "1";
        using Process process = Process.Start(start)!;
        Task<string> errors = process.StandardError.ReadToEndAsync(TestContext.Current.CancellationToken);
        string output = await process.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
        Match accuracy = Accuracy().Match(output);
        Assert.True(accuracy.Success, $"{output}{await errors}");
        return (double.Parse(accuracy.Groups["percent"].Value, CultureInfo.InvariantCulture), await errors);
    }

    [GeneratedRegex(@"accuracy: (?<percent>[\d.]+) %", RegexOptions.ExplicitCapture)]
    private static partial Regex Accuracy();
}
