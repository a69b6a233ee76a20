using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Relaying;

/// <summary>Tests <c>dpwa relay --metrics</c>.</summary>
public sealed class MetricsOptionTests : TokenTest
{
    [Theory]
    [InlineData("0.0.0.0", "--metrics must be a port")]
    [InlineData("relay.example.com:9100", "--metrics must be a port")]
    [InlineData("203.0.113.5:9100", "Choose another port with --metrics")]
    public async Task An_address_that_cannot_be_used_stops_the_start(string address, string message)
    {
        Command relay = await DpwaAsync("relay", NewToken(), "--keep", "runs", "--metrics", address);

        Assert.Equal(2, relay.ExitCode);
        Assert.Contains(message, relay.ErrorText);
    }

    [Fact]
    [Slow]
    public async Task A_port_alone_means_the_loopback_and_a_client_with_another_key_is_logged_and_counted()
    {
        await using DpwaProcess relay = StartOn("relay", "relay", NewToken(), "--metrics", "0");
        string line = await relay.Output.FirstAsync(line => line.Contains("/healthz"));
        var url = new Uri(new Uri(line.Split(' ').Single(word => word.StartsWith("http", StringComparison.Ordinal))), "/metrics");
        Assert.Equal("127.0.0.1", url.Host);

        await DpwaAsync("status", NewToken());

        await relay.Output.FirstAsync(line => line.Contains("127.0.0.1") && line.Contains("another key"));
        using var http = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        const string counted = """dpwa_relay_clients_rejected_total{error_type="NotAuthenticated"}""";
        Assert.Contains(counted, await http.GetStringAsync(url, TestContext.Current.CancellationToken));
    }
}
