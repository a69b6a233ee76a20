using Dpwa.Configuration;
using Dpwa.Fuzz;
using Dpwa.Fuzz.Targets;
using Dpwa.Tests.Configuration;

namespace Dpwa.Tests.Faults;

/// <summary>
/// Tests all code that reads untrusted data with the inputs in <c>tests/corpus</c>, including those that once revealed a
/// bug, and with some random ones, always the same. <c>tests/fuzz.sh</c> tries many more.
/// </summary>
public class FuzzTests
{
    public static TheoryData<string> Targets => [.. AllTargets.Supported.Select(target => target.Name)];

    [Theory]
    [MemberData(nameof(Targets))]
    public Task Untrusted_data_is_read_or_rejected_as_promised(string name) => Task.Run(() =>
    {
        FuzzTarget target = AllTargets.Find(name)!;
        Assert.All(target.Corpus, file => Assert.Null(target.FailureOf(File.ReadAllBytes(file), out _)));
        var fuzzer = new Fuzzer(target, seed: 1);
        string? failure = fuzzer.Run(() => fuzzer.Inputs < 1500)?.Failure;
        Assert.True(failure is null, failure);
        Assert.True(fuzzer.Accepted > 0, "no input was valid: only the first refusal is tested");
    });

    /// <summary>The keys <c>clock</c> and <c>loss</c> are never written, because they have no settings.</summary>
    [Fact]
    public void A_written_configuration_has_every_key()
    {
        string[] known = Configs.ErrorOf(Configs.OneNode + "zzzzzzzz: 1").Split("expected: ")[1].Split(", ");
        string text = Settings.Write(
            new DpwaOptions
            {
                Workers = [new("w1", "a", 1)],
                ExchangeDeadline = TimeSpan.FromMinutes(1),
                Seed = 1,
                MaxUpload = 100,
                LearningRateFactor = 2,
                Discovery = new() { Folder = "f" },
                Tls = new("a", "c", "k"),
                ClusterKey = new("f"),
            });
        Assert.Equal(
            known.Except(["clock", "loss"]).Order(),
            text.Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(l => l.Split(':')[0]).Order());
    }
}
