using CsCheck;
using Dpwa.Configuration;

namespace Dpwa.Tests.Configuration;

/// <summary>Tests that options are read back unchanged after they were written, as a map or as a list.</summary>
public class RoundTripTests
{
    private static readonly Gen<string> Name =
        Gen.Char["abcXYZ019-_.:/#'\"äß字 {}[]&*!|>%@`~?"].Array[1, 12].Select(c => new string(c)).Where(n => n.Trim() == n);

    private static readonly Gen<DpwaOptions> Options = Gen.Select(
        Name.HashSet[1, 6],
        Gen.Double[0, 1],
        Gen.Int[1, 100_000],
        Gen.OneOf("constant", "clock", "loss"),
        Gen.Double[0, 10],
        Gen.Bool,
        Gen.Int,
        (names, probability, timeout, interpolation, threshold, isOdd, seed) =>
            new DpwaOptions
            {
                Method = "dpwa",
                Workers = [.. names.Select((n, i) => new WorkerAddress(n, "localhost", 45000 + i) { Listen = i % 2 == 0 ? "::" : null })],
                FetchProbability = probability,
                Timeout = TimeSpan.FromMilliseconds(timeout),
                ExchangeDeadline = isOdd ? TimeSpan.FromMilliseconds(timeout * 2L) : null,
                Interpolation = interpolation,
                ConstantValue = 1 - probability,
                DivergenceThreshold = threshold,
                Transport = (TransportChoice)(names.Count % 3),
                MaxUpload = isOdd ? null : 2500.5,
                Cluster = names.First(),
                MaxConnections = timeout,
                MaxServes = timeout,
                Bootstrap = isOdd ? BootstrapSource.Peer : BootstrapSource.None,
                Seed = seed,
                ExchangeEvery = timeout,
            });

    [Theory]
    [InlineData("")]
    [InlineData("- ")]
    public Task Options_survive_a_round_trip_through_YAML(string item) => Task.Run(
        () => Options.Sample(o => Assert.Equal(o, DpwaOptions.Parse(Write(o, item))), iter: 1000, threads: 1),
        TestContext.Current.CancellationToken);

    [Fact]
    public void A_text_with_line_breaks_and_quotes_survives_a_round_trip()
    {
        DpwaOptions options = new() { Method = "dpwa", Discovery = new() { Folder = "for i in 1 2; do\n  echo \"w$i\" '😀' 7\ndone\n" } };
        Assert.Equal(options.Discovery, DpwaOptions.Parse(Settings.Write(options)).Discovery);
    }

    private static string Write(DpwaOptions options, string item) =>
        string.Concat(Settings.Table.Write(options).Select(line => $"{item}{line}\n"));
}
