using System.Net;
using System.Net.Sockets;
using System.Text;
using Dpwa.Transport;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests the choice of a proxy, and the bytes of its handshake. <c>benchmarks/spot</c> uses real proxies.</summary>
public sealed class ProxyTests : IDisposable
{
    private const string Connect = "CONNECT relay.example.com:443 HTTP/1.1\r\nHost: relay.example.com:443\r\n";

    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);

    public ProxyTests() => _listener.Start();

    private int Port => ((IPEndPoint)_listener.LocalEndpoint).Port;

    [Theory]
    [InlineData("HTTPS_PROXY=http://a:3128", "10.0.0.1", "a:3128")]
    [InlineData("HTTPS_PROXY=a:3128", "10.0.0.1", "a:3128")]
    [InlineData("ALL_PROXY=socks5h://b", "10.0.0.1", "b:1080")]
    [InlineData("ALL_PROXY=socks5://b HTTPS_PROXY=http://a:1 https_proxy=http://c:2", "10.0.0.1", "c:2")]
    [InlineData("HTTP_PROXY=http://a:1", "10.0.0.1", null)]
    [InlineData("HTTPS_PROXY=a:1", "localhost", null)]
    [InlineData("HTTPS_PROXY=a:1 NO_PROXY=*", "10.0.0.1", null)]
    [InlineData("HTTPS_PROXY=a:1 NO_PROXY=x,10.0.0.0/8", "10.0.0.1", null)]
    [InlineData("HTTPS_PROXY=a:1 NO_PROXY=10.0.0.0/8", "11.0.0.1", "a:1")]
    [InlineData("HTTPS_PROXY=a:1 no_proxy=.Cluster.org", "n1.cluster.org", null)]
    [InlineData("HTTPS_PROXY=a:1 NO_PROXY=cluster.org", "mycluster.org", "a:1")]
    [InlineData("HTTPS_PROXY=a:1 NO_PROXY=n1:23700", "n1", null)]
    [InlineData("HTTPS_PROXY=a:1 NO_PROXY=n1:80", "n1", "a:1")]
    public void The_variables_choose_the_proxy_as_they_do_for_curl(string variables, string host, string? expected)
    {
        var set = variables.Split(' ').Select(pair => pair.Split('=')).ToDictionary(pair => pair[0], pair => pair[1]);

        Assert.Equal(expected, Proxy.For(new("w1", host, 23_700), set.GetValueOrDefault)?.Address.Address);
    }

    /// <summary>The script alternates between what the proxy expects and what it sends.</summary>
    [Theory]
    [InlineData("http://", $"{Connect}\r\n|HTTP/1.0 200 OK\r\nVia: x\r\n\r\n")]
    [InlineData("http://me:p%40ss@", $"{Connect}Proxy-Authorization: Basic bWU6cEBzcw==\r\n\r\n|HTTP/1.1 200 OK\r\n\r\n")]
    [InlineData("socks5h://", "\x05\x01\0|\x05\0|\x05\x01\0\x03\u0011relay.example.com\x01\xBB|\x05\0\0\x01\0\0\0\0\0\0")]
    [InlineData(
        "socks5://me:pw@",
        "\x05\x02\0\x02|\x05\x02|\x01\u0002me\u0002pw|\x01\0|\x05\x01\0\x03\u0011relay.example.com\x01\xBB|\x05\0\0\x03\u0001x\0\0")]
    public async Task The_tunnel_begins_directly_after_the_handshake(string url, string script)
    {
        Task<NonBlockingSocket> connecting = ConnectAsync(url, "relay.example.com", 443);
        using TcpClient client = await PlayAsync($"{script}!");
        using NonBlockingSocket tunnel = await connecting;

        byte[] first = new byte[1];
        await new TcpDuplex(tunnel, "").MoveAsync(default, first);
        Assert.Equal((byte)'!', first[0]);
    }

    [Fact]
    public async Task If_the_proxy_refuses_the_connection_is_direct()
    {
        string target = $"127.0.0.1:{Port}";
        Task<NonBlockingSocket> connecting = ConnectAsync("http://", "127.0.0.1", Port);

        using TcpClient refused = await PlayAsync($"CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n\r\n|HTTP/1.1 403 Forbidden\r\n\r\n");
        using NonBlockingSocket direct = await connecting;

        using TcpClient accepted = await _listener.AcceptTcpClientAsync(TestContext.Current.CancellationToken);
        Assert.Equal(((IPEndPoint)direct.Socket.LocalEndPoint!).Port, ((IPEndPoint)accepted.Client.RemoteEndPoint!).Port);
    }

    [Fact]
    public async Task If_the_proxy_stays_silent_the_connection_is_direct()
    {
        using var target = new TcpListener(IPAddress.Loopback, 0);
        target.Start();

        using NonBlockingSocket direct = await ConnectAsync("http://", "127.0.0.1", ((IPEndPoint)target.LocalEndpoint).Port);

        Assert.Equal(((IPEndPoint)target.LocalEndpoint).Port, ((IPEndPoint)direct.Socket.RemoteEndPoint!).Port);
    }

    [Fact]
    public async Task A_failure_names_the_proxy_and_its_answer_but_not_its_password()
    {
        Task<NonBlockingSocket> connecting = ConnectAsync("socks5://me:secret@", "127.0.0.1", 1);
        using TcpClient client = await PlayAsync("\x05\x02\0\x02|\x05\xFF");

        Assert.Equal(
            $"w1 at 127.0.0.1:1 cannot be reached through the proxy 127.0.0.1:{Port} (ALL_PROXY): "
                + "it did not accept the user name and password",
            (await Assert.ThrowsAsync<TransportException>(() => connecting)).Failure.Text);
    }

    [Fact]
    public void A_refusal_does_not_show_that_a_peer_has_exited_while_the_proxy_is_down()
    {
        Assert.Equal([true, false], [IsRefused(null), IsRefused(new("ALL_PROXY", new("http://127.0.0.1:1")))]);

        static bool IsRefused(Proxy? proxy) =>
            Assert.Throws<TransportException>(() => SocketConnector.Connect(new("w1", "127.0.0.1", 1), proxy, default)).Failure.IsRefused;
    }

    public void Dispose() => _listener.Dispose();

    private Task<NonBlockingSocket> ConnectAsync(string url, string host, int port) => Task.Run(() =>
        SocketConnector.Connect(new("w1", host, port), new("ALL_PROXY", new($"{url}127.0.0.1:{Port}")), CancellationToken.None));

    private async Task<TcpClient> PlayAsync(string script)
    {
        TcpClient client = await _listener.AcceptTcpClientAsync();
        foreach (string[] turn in script.Split('|').Chunk(2))
        {
            byte[] received = new byte[turn[0].Length];
            await client.GetStream().ReadExactlyAsync(received);
            Assert.Equal(turn[0], Encoding.Latin1.GetString(received));
            await client.GetStream().WriteAsync(Encoding.Latin1.GetBytes(turn[1]));
        }

        return client;
    }
}
