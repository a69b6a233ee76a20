using System.Globalization;
using System.Text.Json;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.EndToEnd;

/// <summary>Runs tests/Digits as its users do. Does not check times.</summary>
public sealed class DigitsTests : CommandTest
{
    /// <summary>How much they learn depends on how many exchanges fit into the run, so <c>tests/Long</c> checks that.</summary>
    [Fact]
    public async Task Workers_that_see_different_digits_end_with_the_same_model_and_the_output_ends_with_one_summary()
    {
        TestLimits.NeedsLinux();

        JsonElement[] results = await DigitsRun.RunAsync(Folder.Location, setting: "", pause: 0, steps: 100, run =>
        {
            // The run takes milliseconds, so a worker that the system pauses misses much of it, and the summary then warns of that.
            const string lines = @"\| Done: (.*\n){3}", warnings = @"(dpwa \| Warning: .*\n)*";
            Assert.Matches(lines + warnings + @"dpwa \| w\d passed the final model to your program\s*$", run.OutputText);
            Assert.DoesNotContain("Done: ", run.ErrorText);
        });

        Assert.All(results, result => Assert.InRange(result.GetProperty("labels").GetInt32(), 1, 4));
        Assert.Single(results.Select(result => result.GetProperty("test_accuracy").GetDouble()).Distinct());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_single_worker_learns_all_digits_and_saves_the_model(bool areReal)
    {
        string data = Path.Combine(Environment.GetEnvironmentVariable("DPWA_TEST_DATA") ?? "", "digits", "digits.csv");
        Assert.SkipWhen(areReal && !File.Exists(data), "Set DPWA_TEST_DATA to a folder with digits/digits.csv.");

        string[] real = areReal ? ["--data", data] : [];
        await using DpwaProcess digits = Start(
            ["--steps", "1000", "--test-every", "500", "--pause", "0", "--json", "--save", Folder["net"], .. real]);

        Assert.True(await digits.ExitCodeAsync() == 0, digits.ErrorText);
        IEnumerable<string> results = digits.Output.All.Where(line => line.StartsWith('{'));
        JsonElement[] output = [.. results.Select(line => JsonDocument.Parse(line).RootElement)];
        Assert.Equal([500, 1000], output[..2].Select(test => test.GetProperty("step").GetInt32()));
        Assert.True(output[1].GetProperty("test_loss").GetDouble() < output[0].GetProperty("test_loss").GetDouble());
        Assert.Equal(10, output[2].GetProperty("labels").GetInt32());
        Assert.InRange(output[2].GetProperty("test_accuracy").GetDouble(), 0.9, 1);
        Assert.Equal(
            64 * 32 + 32 + 32 * 10 + 10,
            File.ReadLines(Folder["net"]).Count(line => float.IsFinite(float.Parse(line, CultureInfo.InvariantCulture))));
    }

    [Theory]
    [InlineData("--lr must be above 0", "--lr", "NaN")]
    [InlineData("some.csv(2): expected 64 comma-separated pixels", "--data", "some.csv")]
    [InlineData("Cannot read none.csv", "--data", "none.csv")]
    public async Task An_invalid_option_or_file_gives_an_error_without_a_stack_trace(string words, params string[] arguments)
    {
        Folder.Write("some.csv", "p1,p2,digit\n1,2,3\n");

        await using DpwaProcess digits = Start(arguments);

        Assert.Equal(2, await digits.ExitCodeAsync());
        Assert.Contains(words, digits.ErrorText);
        Assert.DoesNotContain("   at ", digits.ErrorText);
    }

    private DpwaProcess Start(params string[] arguments) =>
        DpwaProcess.StartCommand(Folder.Location, [], ["dotnet", DpwaProcess.PathOf("Digits.dll"), .. arguments]);
}
