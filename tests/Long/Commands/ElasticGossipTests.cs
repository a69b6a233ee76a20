using System.Diagnostics;
using System.Globalization;
using System.Text.RegularExpressions;
using Dpwa.Tests.Shared;

namespace Dpwa.Long.Tests.Commands;

/// <summary>Tests the C# part of docs/tutorials/your-own-method.md.</summary>
public sealed partial class ElasticGossipTests : IDisposable
{
    private static readonly string Project = Path.Combine(Repository.Root, "examples", "ElasticGossip");

    private readonly TemporaryFolder _folder = new();

    [Fact]
    public void The_page_shows_parts_of_the_example()
    {
        string page = File.ReadAllText(Path.Combine(Repository.Root, "docs", "tutorials/your-own-method.md"));
        string program = Whitespace().Replace(string.Concat(Directory.GetFiles(Project, "*.cs").Select(File.ReadAllText)), " ");

        Assert.NotEmpty(Block().Matches(page));
        Assert.All(Block().Matches(page), block =>
            Assert.Contains(Whitespace().Replace(block.Groups[1].Value, " "), program, StringComparison.Ordinal));
    }

    [Fact]
    public async Task The_method_beats_the_baselines_in_the_simulator()
    {
        string output = await RunAsync("simulate");

        double[] losses = [.. Loss().Matches(output).Select(line => double.Parse(line.Groups[1].Value, CultureInfo.InvariantCulture))];
        Assert.True(
            losses is [var own, var silent, _, var allReduce, var alone] && own < silent && own < Math.Min(allReduce, alone), output);
        Assert.Equal(1 + 5 * 22, File.ReadLines(Path.Combine(_folder.Location, "curves.csv")).Count());
    }

    [Fact]
    public async Task The_program_trains_and_saves_a_model()
    {
        string output = await RunAsync("train");

        Assert.InRange(double.Parse(Loss().Match(output).Groups[1].Value, CultureInfo.InvariantCulture), 0, 0.5);
        Assert.True(File.Exists(Path.Combine(_folder.Location, "model.dat")), output);
    }

    public void Dispose() => _folder.Dispose();

    [GeneratedRegex(@"(?:evaluation|Test loss:) ([\d.]+)")]
    private static partial Regex Loss();

    [GeneratedRegex("```cs\\s(.*?)```", RegexOptions.Singleline)]
    private static partial Regex Block();

    [GeneratedRegex(@"\s+")]
    private static partial Regex Whitespace();

    private async Task<string> RunAsync(string mode)
    {
        // CI has already built the example, and runs other steps that use the same build output.
        string[] build = Environment.GetEnvironmentVariable("CI") is null ? [] : ["--no-build"];
        var start = new ProcessStartInfo("dotnet", ["run", "-c", "Release", .. build, "--project", Project, "--", mode])
        {
            WorkingDirectory = _folder.Location,
            UseShellExecute = false,
            RedirectStandardOutput = true,
        };
        using Process process = Process.Start(start)!;
        string output = await process.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
        await process.WaitForExitAsync(TestContext.Current.CancellationToken);
        Assert.True(process.ExitCode == 0, output);
        return output;
    }
}
