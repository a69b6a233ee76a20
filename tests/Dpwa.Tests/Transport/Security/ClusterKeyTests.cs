using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Security;
using static Dpwa.Tests.Support.IdentityPatterns;

namespace Dpwa.Tests.Transport.Security;

/// <summary>
/// Tests the secret that all workers share: where it can be stored, which values are valid, and what is derived from
/// it.
/// </summary>
public sealed class ClusterKeyTests : IDisposable
{
    private const string Base64 = "ABEiM0RVZneImaq7zN3u/wEjRWeJq83vASNFZ4mrze8=";

    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    /// <summary>Computed by another program (HKDF with HMAC-SHA256, RFC 5869).</summary>
    [Theory]
    [InlineData("", "9e6a311c7e5ba81743eb3bc1ac2d0e270d42bde87e6d45e614581fb93b62bf7c")]
    [InlineData("résumé", "cb361494ad551a5373514583db3ce80515b437adcbe7c56d20d8837418174ff6")]
    public void The_authoritys_key_is_HKDF_of_the_secret_and_the_clusters_name(string cluster, string expected)
    {
        Assert.Equal(expected, Convert.ToHexStringLower(ClusterKey.Parse(null, Identities.Key).AuthorityKey(cluster)));
        Assert.Equal(expected, Convert.ToHexStringLower(ClusterKey.Parse(null, $"  {Base64}\n").AuthorityKey(cluster)));
        Assert.Equal(expected, Convert.ToHexStringLower(ClusterKey.Parse(null, Identities.Key.ToUpperInvariant()).AuthorityKey(cluster)));
    }

    [Theory]
    [InlineData("", "has 0 bits")]
    [InlineData("0123456789abcdef0123456789abcd", "has 120 bits, but needs at least 128")]
    [InlineData("c2hvcnQ=", "has 40 bits")]
    [InlineData("my secret", "neither hexadecimal nor base64")]
    [InlineData("a sentence of some length is no key at all", "neither hexadecimal nor base64")]
    [InlineData("passwordpasswordpasswordpassword", "is not random")]
    [InlineData("00000000000000000000000000000000", "is not random")]
    [InlineData("0123456701234567012345670123456701234567012345670123456701234567", "is not random")]
    public void A_weak_key_is_rejected_and_not_echoed(string text, string why)
    {
        string message = Assert.Throws<DpwaConfigurationException>(() => ClusterKey.Parse("cluster.key", text)).Message;
        Assert.StartsWith("cluster.key: the cluster key ", message, StringComparison.Ordinal);
        Assert.Contains(why, message, StringComparison.Ordinal);
        if (text.Length > 0)
            Assert.DoesNotContain(text, message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Workers_with_the_same_key_exchange_even_if_their_clocks_differ()
    {
        var ahead = new ManualTime();
        ahead.Skip(TimeSpan.FromDays(40 * 365));
        DpwaOptions fromFile = Options("w1") with { ClusterKey = new(File: _folder.Write("cluster.key", Base64)), TimeProvider = ahead };
        await using var server = new DpwaConnection("w1", fromFile);
        server.UpdateSend([3], 1);
        await using var client = new DpwaConnection("w2", Options("w2") with { ClusterKey = Identities.Source });
        client.AddPeer(new("w1", "127.0.0.1", Pair.PortOf(server.ListenEndPoint)));
        server.AddPeer(new("w2", "127.0.0.1", Pair.PortOf(client.ListenEndPoint)));
        float[] values = [1];
        UpdateResult result = await Exchanges.NextAsync(client, values);
        Assert.True(result.Outcome == UpdateOutcome.Averaged, result.Reason);
        Assert.Equal([2f], values);
    }

    [Theory]
    [InlineData("", "ffeeddccbbaa99887766554433221100")]
    [InlineData("another cluster", Identities.Key)]
    public async Task Another_key_or_another_cluster_is_rejected_and_both_say_so(string cluster, string key)
    {
        await using var server = new TlsWorker("w1", Identities.Of("w1"), 3);
        await using var client = new TlsWorker("w2", Identities.Of("w2", cluster, key), 1);
        UpdateResult result = await client.Step(server.Address);
        Assert.Equal((UpdateOutcome.Rejected, 1f), (result.Outcome, client.Value));
        Assert.Contains("w1 at 127.0.0.1", result.Reason, StringComparison.Ordinal);
        Assert.Matches(Found(IdentityFault.OtherAuthority), result.Reason);
        Assert.Contains("the same 'cluster_key' and 'cluster'", await server.OfClient(), StringComparison.Ordinal);
    }

    /// <summary>The price of a shared secret, which SECURITY.md documents.</summary>
    [Fact]
    public async Task Any_key_holder_can_impersonate_any_worker()
    {
        await using var server = new TlsWorker("w1", Identities.Of("w1"), 3);
        await using var posing = new TlsWorker("w3", Identities.Of("w3"), 1);
        Assert.Equal(UpdateOutcome.Averaged, (await posing.Step(server)).Outcome);
    }

    [Theory]
    [InlineData(UnixFileMode.GroupRead)]
    [InlineData(UnixFileMode.OtherRead)]
    [InlineData(UnixFileMode.OtherWrite)]
    public void A_file_that_others_can_open_is_not_used(UnixFileMode others)
    {
        Assert.SkipWhen(OperatingSystem.IsWindows(), "Windows has no such modes.");
        string path = _folder.Write("cluster.key", Identities.Key, UnixFileMode.UserRead | UnixFileMode.UserWrite | others);
        string message = Wrong(new(File: path));
        Assert.Contains(
            $"cannot be used because other users can access the file; run 'chmod 600 {path}'", message, StringComparison.Ordinal);
    }

    [Fact]
    public void The_path_of_a_key_is_relative_to_the_configuration()
    {
        _folder.Write("cluster.key", Identities.Key);
        string config = _folder.Write("dpwa.yaml", "workers: [{name: w1, host: 127.0.0.1, port: 1}]\ncluster_key: {file: cluster.key}\n");
        Assert.Equal("w1", WorkerIdentity.Load(DpwaOptions.Load(config), "w1")!.Name);
    }

    [Fact]
    public void A_key_that_is_missing_is_reported()
    {
        Assert.Contains(
            "the file does not exist; it should be the cluster key", Wrong(new(File: _folder["none"])), StringComparison.Ordinal);
        Assert.Contains(
            "the environment variable DPWA_TEST_UNSET is not set", Wrong(new(Environment: "DPWA_TEST_UNSET")), StringComparison.Ordinal);
        Assert.Contains("larger than 64 KiB", Wrong(new(File: _folder.Write("long", new string('a', 70_000)))), StringComparison.Ordinal);
    }

    [Fact]
    public void No_output_leaks_the_key()
    {
        DpwaOptions options = Options("w1") with { ClusterKey = Identities.Source };
        WorkerIdentity identity = WorkerIdentity.Load(options, "w1")!;
        string[] shown = [$"{ClusterKey.Parse(null, Identities.Key)}", $"{identity}", $"{options}"];
        Assert.All(shown, text => Assert.DoesNotContain(Identities.Key[..8], text, StringComparison.OrdinalIgnoreCase));
    }

    [Fact]
    public void No_worker_can_be_named_operator()
    {
        DpwaOptions options = Options(WorkerAddress.Operator);
        Assert.Contains(
            "no worker may be named 'operator'",
            Assert.Throws<DpwaConfigurationException>(options.Validate).Message,
            StringComparison.Ordinal);
    }

    [Fact]
    public void Certificates_and_a_cluster_key_cannot_be_combined() =>
        Assert.Contains(
            "tls and cluster_key cannot be combined",
            Assert
                .Throws<DpwaConfigurationException>(() =>
                    (Options("w1") with { ClusterKey = Identities.Source, Tls = TlsOptions.Folder("certs") }).Validate())
                .Message,
            StringComparison.Ordinal);

    private static DpwaOptions Options(string name) => new()
    {
        Workers = [new WorkerAddress(name, "127.0.0.1", 0)],
        Timeout = TimeSpan.FromSeconds(20),
        Method = "ad-psgd",
        Transport = TransportChoice.Tcp,
    };

    private static string Wrong(ClusterKeySource source)
    {
        string message = Assert
            .Throws<DpwaConfigurationException>(() => new DpwaConnection("w1", Options("w1") with { ClusterKey = source }))
            .Message;
        Assert.DoesNotContain(Identities.Key, message, StringComparison.OrdinalIgnoreCase);
        return message;
    }
}
