using System.Text;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Configuration;

public sealed class ValidFileTests : IDisposable
{
    private readonly TemporaryFolder folder = new();

    public void Dispose() => folder.Dispose();

    [Fact]
    public void The_sample_of_the_Python_library_loads_unchanged()
    {
        var expected = new DpwaOptions
        {
            Method = "dpwa",
            Workers = [.. Enumerable.Range(0, 4).Select(i => new WorkerAddress($"w{i + 1}", "localhost", 45000 + i))],
            DivergenceThreshold = 0.2,
        };
        Assert.Equal(expected, DpwaOptions.Parse(Configs.Original));

        // Editors on Windows write byte order marks and other line ends.
        string path = Path.Combine(folder.Location, "dpwa.yaml");
        foreach (Encoding encoding in new Encoding[] { new UTF8Encoding(true), Encoding.Unicode, Encoding.BigEndianUnicode })
        {
            File.WriteAllText(path, Configs.Original.ReplaceLineEndings("\r\n"), encoding);
            Assert.Equal(expected with { Source = path }, DpwaOptions.Load(path));
        }
    }

    [Fact]
    public void A_map_and_the_list_of_the_Python_library_give_equal_options()
    {
        var map = DpwaOptions.Parse("""
            workers:
              - name: w1
                host: localhost
                port: 45000
              - {name: w2, host: localhost, port: 45001}
            fetch_probability: 0.25
            interpolation: loss
            constant:
              value: 0.75
            loss: {}
            """);
        var list = DpwaOptions.Parse("""
            - nodes: [{name: w1, host: localhost, port: 45000}, {name: w2, host: localhost, port: 45001}]
            - fetch_probability: .25
            - interpolation: loss
            - constant: {value: 0.75}
            - loss:
            """);
        Assert.Equal(map, list);
        Assert.Equal(map.GetHashCode(), list.GetHashCode());
    }

    [Fact]
    public void The_key_nodes_of_the_original_library_means_workers()
    {
        const string list = "[{name: w1, host: localhost, port: 45000}]";
        Assert.Equal(DpwaOptions.Parse($"workers: {list}"), DpwaOptions.Parse($"nodes: {list}"));
    }

    [Fact]
    public void Every_key_is_read()
    {
        var options = DpwaOptions.Parse("""
            workers: [{name: 1, host: a.example.org, port: 45000, listen: "::"}]
            fetch_probability: 0.5
            timeout_ms: +.5e3
            exchange_deadline_ms: 3000.0
            interpolation: clock
            constant: 0
            divergence_threshold: 1e-3
            cluster: blue
            max_connections: 16
            max_serves: 4
            bootstrap: none
            tls: certs
            seed: -7
            """);
        var expected = new DpwaOptions
        {
            Method = "dpwa",
            Workers = [new("1", "a.example.org", 45000) { Listen = "::" }],
            FetchProbability = 0.5,
            Timeout = TimeSpan.FromMilliseconds(500),
            ExchangeDeadline = TimeSpan.FromSeconds(3),
            Interpolation = "clock",
            DivergenceThreshold = 0.001,
            Cluster = "blue",
            MaxConnections = 16,
            MaxServes = 4,
            Bootstrap = BootstrapSource.None,
            Tls = TlsOptions.Folder("certs"),
            Seed = -7,
        };
        Assert.Equal(expected, options);
    }

    [Fact]
    public void Secrets_are_in_files_or_in_the_environment()
    {
        Assert.Equal(new TlsOptions("a", "b", "c"), DpwaOptions.Parse(Configs.OneNode + "tls: {key: c, certificate: b, authority: a}").Tls);
        Assert.Equal(new ClusterKeySource(File: "a"), DpwaOptions.Parse(Configs.OneNode + "cluster_key: {file: a}").ClusterKey);
        Assert.Equal(
            new ClusterKeySource(Environment: "A"),
            DpwaOptions.Parse(Configs.OneNode + "cluster_key: {environment: A}").ClusterKey);
    }

    [Theory]
    [InlineData("clock: 0")]
    [InlineData("loss: ~")]
    [InlineData("clock: {}")]
    [InlineData("constant:")]
    public void Methods_without_settings_may_be_empty(string line) =>
        Assert.Equal(0.5, DpwaOptions.Parse(Configs.OneNode + line).ConstantValue);

    [Fact]
    public void Anchors_aliases_and_merge_keys_work()
    {
        var options = DpwaOptions.Parse("""
            workers:
              - &first
                name: w1
                host: &here localhost
                port: 45000
                listen: 0.0.0.0
              - {<<: *first, name: w2, port: 45001}
              - {name: w3, host: *here, port: &port 45002, listen: &all 0.0.0.0}
              - {name: w4, host: w4, port: *port, listen: *all}
            """);
        WorkerAddress first = new("w1", "localhost", 45000) { Listen = "0.0.0.0" };
        WorkerAddress third = first with { Name = "w3", Port = 45002 };
        Assert.Equal([first, first with { Name = "w2", Port = 45001 }, third, third with { Name = "w4", Host = "w4" }], options.Workers);
    }

    [Fact]
    public void Workers_know_their_position_in_the_file()
    {
        string path = Path.Combine(folder.Location, "dpwa.yaml");
        File.WriteAllText(path, Configs.OneNode);
        Assert.Equal($"{path}:1:11", DpwaOptions.Load(path).Workers[0].Source);
    }
}
