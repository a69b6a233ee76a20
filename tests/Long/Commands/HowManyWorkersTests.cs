using System.Diagnostics;
using System.Text.RegularExpressions;
using Dpwa.Tests.Shared;

namespace Dpwa.Long.Tests.Commands;

/// <summary>Tests the example that trains real models in virtual time.</summary>
public sealed partial class HowManyWorkersTests
{
    [Fact]
    public async Task Two_workers_learn_with_both_methods_and_a_slow_one_holds_up_only_the_all_reduce()
    {
        // CI has already built the example, and runs other steps that use the same build output.
        string[] build = Environment.GetEnvironmentVariable("CI") is null ? [] : ["--no-build"];
        string project = Path.Combine(Repository.Root, "examples", "HowManyWorkers");
        var start = new ProcessStartInfo("dotnet", ["run", "-c", "Release", .. build, "--project", project, "--", "2"])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
        };
        start.Environment["OMP_NUM_THREADS"] = "1";
        using Process process = Process.Start(start)!;
        string output = await process.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
        await process.WaitForExitAsync(TestContext.Current.CancellationToken);

        double[] seconds = [.. Reached().Matches(output).Select(line => double.Parse(line.Groups[1].Value))];
        Assert.True(process.ExitCode == 0 && seconds.Length == 4, output);
        (double allReduce, double gossip) = (seconds[2], seconds[3]);
        Assert.True(2 * gossip < allReduce, output);
    }

    [GeneratedRegex(@": reached 90 % accuracy after \d+ steps, (\d+) s")]
    private static partial Regex Reached();
}
