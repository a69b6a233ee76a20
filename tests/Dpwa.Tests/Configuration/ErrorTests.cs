using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Configuration;

/// <summary>Tests the errors of files. The first line is always valid, so a wrong line is line 2.</summary>
public sealed class ErrorTests : IDisposable
{
    private readonly TemporaryFolder folder = new();

    public void Dispose() => folder.Dispose();

    [Theory]
    [InlineData("fetchProbabilty: 1", 1, "unknown key 'fetchProbabilty'; did you mean 'fetch_probability'?")]
    [InlineData("timeout: 1", 1, "unknown key 'timeout'; did you mean 'timeout_ms'?")]
    [InlineData("sede:", 1, "unknown key 'sede'; did you mean 'seed'?")]
    [InlineData("constant: {factor: 1}", 12, "unknown key 'factor'; expected: value")]
    [InlineData("clock: {value: 1}", 9, "unknown key 'value'")]
    [InlineData("workers: []", 1, "duplicate key 'workers'; it is already set at line 1, column 1")]
    [InlineData("nodes: []", 1, "'nodes' and 'workers' (at line 1, column 1) are two names for the same key; keep only 'workers'")]
    [InlineData("discovery: {gossip: 0}", 21, "discovery.gossip must be an integer from 1 to 4096, but is '0'")]
    [InlineData("discovery: {}", 1, "discovery needs exactly one of gossip and folder")]
    [InlineData("port: {{ .Values.port }}", 8, "a key must be a plain string; put quotes around values that contain brackets")]
    [InlineData("tls: {authority: a, certificate: b}", 6, "tls.key is missing")]
    public void Keys(string line, int column, string message) => Check(line, column, message);

    [Theory]
    [InlineData("fetch_probability: 1.5", 20, "fetch_probability must be a number from 0 to 1, but is '1.5'")]
    [InlineData("fetch_probability: .nan", 20, "fetch_probability must be a number from 0 to 1, but is '.nan'")]
    [InlineData("divergence_threshold: 1e999", 23, "divergence_threshold must be a number from 0, but is '1e999'")]
    [InlineData("seed: 0755", 7, "seed must be an integer, but is '0755'")]
    [InlineData("seed: 30s", 7, "seed must be an integer, but is '30s'")]
    [InlineData("max_connections: 1.5", 18, "max_connections must be an integer from 1, but is '1.5'")]
    [InlineData("seed: 99999999999", 7, "seed must be an integer, but is '99999999999'")]
    [InlineData("seed: [1]", 7, "seed must be an integer, but is a list")]
    [InlineData("interpolation: clok", 16, "interpolation has the unknown value 'clok'; did you mean 'clock'?")]
    [InlineData("interpolation: average", 16, "interpolation has the unknown value 'average'; expected: constant, clock, loss")]
    [InlineData("transport: tpc", 12, "transport has the unknown value 'tpc'; did you mean 'tcp'?")]
    [InlineData("cluster: \"a\\tb\"", 10, "cluster 'a\\u0009b' contains unprintable characters")]
    [InlineData("constant: 0", 11, "constant must be a map such as {value: 0.5}, but is '0'")]
    [InlineData("clock: 1", 8, "clock must be empty, but is '1'")]
    [InlineData(
        "cluster_key: 00112233445566778899aabbccddeeff", 14,
        "cluster_key must be {file: PATH} or {environment: VARIABLE}")]
    public void Values(string line, int column, string message) => Check(line, column, message);

    [Theory]
    [InlineData("exchange_deadline_ms: 1000", 1, "exchange_deadline_ms must be at least timeout_ms: 2500")]
    [InlineData("transport: shared_memory\nmethod: gosgd", 1, "the method gosgd does not support shared_memory; use 'transport: auto'")]
    [InlineData("max_upload: 0.01", 1, "at this max_upload, transfers would time out; raise timeout_ms to 13108 or more")]
    [InlineData("cluster_key: {}", 1, "cluster_key needs exactly one of file and environment")]
    [InlineData("cluster_key: {file: a}\ntls: b", 1, "tls and cluster_key cannot be combined; remove one of them")]
    public void Combinations(string line, int column, string message) => Check(line, column, message);

    [Theory]
    [InlineData("{name: w2, host: b}", 5, "port is missing")]
    [InlineData("{name: w2, host: b, port: }", 5, "port is missing")]
    [InlineData("w2", 5, "a worker must be a map such as {name: w1, host: 10.0.0.1, port: 23700}, but is 'w2'")]
    [InlineData("{name: w2, host: b, port: 0}", 31, "port must be an integer from 1 to 65535, but is '0'")]
    [InlineData("{name: '', host: b, port: 1}", 12, "name is empty")]
    [InlineData("{name: \"w\\e2\", host: b, port: 1}", 12, "name 'w\\u001B2' contains unprintable characters")]
    [InlineData(
        "{name: w2, host: 'http://b', port: 1}", 22,
        "host 'http://b' must be a host name or an IP address, without a scheme, a port or brackets")]
    [InlineData("{name: w1, host: b, port: 1}", 5, "two workers are named 'w1'")]
    [InlineData("{name: w2, host: A, port: 45000}", 5, "'w2' has the same host and port as 'w1'")]
    public void Workers(string node, int column, string message) =>
        Assert.Equal(
            $"line 3, column {column}: {message}",
            Configs.ErrorOf($"workers:\n  - {{name: w1, host: a, port: 45000}}\n  - {node}\n"));

    [Theory]
    [InlineData(
        "seed: 1",
        "line 1, column 1: workers is missing; list them as in 'workers: [{name: w1, host: 10.0.0.1, port: 23700}]'")]
    [InlineData("workers: []", "line 1, column 10: workers must be a list such as [{name: w1, host: 10.0.0.1, port: 23700}], but is empty")]
    [InlineData(
        "- {clock: 0, loss: 0}\n- nodes: [{name: a, host: a, port: 1}]",
        "line 1, column 3: each item of this list must have exactly one key; write '- ' before each key")]
    [InlineData(
        "workers: @x",
        "line 1, column 10: this is not valid YAML: While scanning for the next token, found character that cannot start any token; "
        + "check the indentation, brackets and quotes near here")]
    [InlineData("workers:\n  - a\nclock:\n\tb: 1", "line 4, column 1: YAML does not allow tabs in the indentation; use spaces")]
    [InlineData("workers:\n  - {name: a}\n\t\nseed: 1", "line 3, column 1: YAML does not allow tabs in the indentation; use spaces")]
    [InlineData("workers:\n  - a\n\t\nseed: 1", "line 3, column 1: YAML does not allow tabs in the indentation; use spaces")]
    [InlineData("---\nworkers: []\n---\nworkers: []",
        "line 3, column 1: a second YAML document starts here; the file must contain only one")]
    [InlineData("workers: &a [*a]", "line 1, column 14: undefined YAML anchor '&a'")]
    [InlineData("workers: !include x", "line 1, column 10: YAML tags are not supported; remove the word that starts with '!'")]
    [InlineData("<<: 1", "line 1, column 5: the merge key '<<' requires a map, but this is '1'")]
    [InlineData("seed: 1\n\0timeout_ms: 0", "line 1, column 1: this is not a text file: it contains a NUL character")]
    public void Errors_of_a_whole_file_are_reported(string yaml, string error) => Assert.Equal(error, Configs.ErrorOf(yaml));

    [Fact]
    public void All_errors_are_reported_at_once_in_the_order_of_the_file()
    {
        const string yaml = """
            seed: many
            workers:
              - {name: w1, host: a, port: 45000}
              - {name: w1, hots: b, port: 99999}
            interpolation: los
            colour: red
            """;
        Assert.Equal(
            [
                (1, 7, "seed must be an integer, but is 'many'"),
                (4, 5, "host is missing"),
                (4, 5, "two workers are named 'w1'"),
                (4, 16, "unknown key 'hots'; did you mean 'host'?"),
                (4, 31, "port must be an integer from 1 to 65535, but is '99999'"),
                (5, 16, "interpolation has the unknown value 'los'; did you mean 'loss'?"),
                (6, 1, "unknown key 'colour'; expected: workers, discovery, method, lr_factor, fetch_probability, "
                    + "exchange_every, timeout_ms, exchange_deadline_ms, outage_timeout_ms, transport, max_upload, bootstrap, final_model, "
                    + "policies, cluster_key, tls, trusted_network, cluster, run, seed, max_serves, max_connections, interpolation, "
                    + "constant, divergence_threshold"),
            ],
            Configs.ErrorsOf(yaml).Select(e => (e.Line, e.Column, e.Message)));
    }

    [Fact]
    public void An_unreadable_file_is_reported()
    {
        string path = Path.Combine(folder.Location, "dpwa.yaml");
        Assert.Equal($"{path}: the file does not exist (the full path is '{path}')", ErrorOf(path));
        Assert.Equal($"{folder.Location}: this is a directory; pass the path of the configuration file in it", ErrorOf(folder.Location));
        Assert.Contains("the file cannot be read", ErrorOf("a\0b"), StringComparison.Ordinal);

        File.WriteAllText(path, Configs.OneNode + "seed: x\n");
        Assert.Equal($"{path}:2:7: seed must be an integer, but is 'x'", ErrorOf(path));
        File.WriteAllBytes(path, [(byte)'a', 0xFF]);
        Assert.Equal($"{path}: the file is not valid UTF-8", ErrorOf(path));
        File.WriteAllText(path, Configs.OneNode + new string('#', 1024 * 1024));
        Assert.Contains("larger than 1024 KiB", ErrorOf(path), StringComparison.Ordinal);
    }

    private static string ErrorOf(string path) =>
        Assert.Single(Assert.Throws<DpwaConfigurationException>(() => DpwaOptions.Load(path)).Errors).ToString();

    private static void Check(string line, int column, string message) =>
        Assert.Equal($"line 2, column {column}: {message}", Configs.ErrorOf(Configs.OneNode + line));
}
