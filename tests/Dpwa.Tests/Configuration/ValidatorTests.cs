namespace Dpwa.Tests.Configuration;

/// <summary>Tests the validation of options that are created in code.</summary>
public class ValidatorTests
{
    private static readonly DpwaOptions Valid = new() { Method = "dpwa", Workers = [new("w1", "localhost", 0), new("w2", "localhost", 0)] };

    [Fact]
    public void Valid_options_pass() => Valid.Validate();

    [Fact]
    public void All_errors_are_reported_at_once()
    {
        DpwaOptions options = Valid with
        {
            Workers =
            [
                new("w1", "a", 45000), new("w1", "b", -1), new("", "x y", 1) { Listen = "" }, new("w4", "A", 45000), new(null!, null!, 1),
            ],
            FetchProbability = double.NaN,
            ConstantValue = -1,
            Timeout = TimeSpan.MaxValue,
            ExchangeDeadline = TimeSpan.Zero,
            DivergenceThreshold = double.PositiveInfinity,
            Interpolation = "clocks",
            MaxServes = 0,
            Bootstrap = (BootstrapSource)9,
            Cluster = "a\nb",
        };
        Assert.Equal(
            [
                "workers[1].port must be an integer from 1 to 65535, but is '-1'",
                "workers[2].name is empty",
                "workers[2].host 'x y' must be a host name or an IP address, without a scheme, a port or brackets",
                "workers[2].listen is empty",
                "workers[4].name is empty",
                "workers[4].host is empty",
                "two workers are named 'w1'",
                "'w4' has the same host and port as 'w1'",
                "fetch_probability must be a number from 0 to 1, but is 'NaN'",
                "timeout_ms must be a number from 1 to 86400000, but is '922337203685477'",
                "exchange_deadline_ms must be a number from 1 to 864000000, but is '0'",
                "bootstrap has the unknown value '9'; expected: none, peer, first",
                "cluster 'a\\u000Ab' contains unprintable characters",
                "max_serves must be an integer from 1, but is '0'",
                "interpolation has the unknown value 'clocks'; did you mean 'clock'?",
                "constant.value must be a number from 0 to 1, but is '-1'",
                "divergence_threshold must be a number from 0, but is 'Infinity'",
            ],
            ErrorsOf(options));
    }

    [Fact]
    public void Missing_options_are_named_in_the_error()
    {
        Assert.Equal(["workers is empty; list every worker"], ErrorsOf(new()));
        Assert.Equal(
            ["Workers must not be null", "Cluster must not be null", "TimeProvider must not be null"],
            ErrorsOf(Valid with { Workers = null!, Cluster = null!, TimeProvider = null! }));
        Assert.Equal(["a worker must not be null"], ErrorsOf(Valid with { Workers = [null!] }));
    }

    [Fact]
    public void The_list_of_workers_is_a_copy()
    {
        List<WorkerAddress> nodes = [new("w1", "localhost", 45000)];
        var options = new DpwaOptions { Method = "dpwa", Workers = nodes };
        nodes.Clear();
        Assert.Single(options.Workers);
    }

    /// <summary>A bug of the Python library dpwa: an unknown name causes an AttributeError.</summary>
    [Theory]
    [InlineData("w5", "dpwa.yaml: no worker is named 'w5'; did you mean 'w1'? (the workers are w1, w2)")]
    [InlineData("trainer", "dpwa.yaml: no worker is named 'trainer' (the workers are w1, w2)")]
    public void An_unknown_name_is_explained(string name, string message) =>
        Assert.Equal(message, Assert.Throws<DpwaConfigurationException>(() => (Valid with { Source = "dpwa.yaml" }).Worker(name)).Message);

    [Fact]
    public void A_long_worker_list_is_truncated_in_errors()
    {
        DpwaOptions options =
            new() { Workers = [.. Enumerable.Range(0, 1000).Select(i => new WorkerAddress($"worker{i}", "localhost", 0))] };
        string message = Assert.Throws<DpwaConfigurationException>(() => options.Worker("x")).Message;
        Assert.EndsWith("worker39 and 960 more)", message, StringComparison.Ordinal);
    }

    private static string[] ErrorsOf(DpwaOptions options) =>
        [.. Assert.Throws<DpwaConfigurationException>(options.Validate).Errors.Select(e => e.ToString())];
}
