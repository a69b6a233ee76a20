using System.Net;
using System.Net.Sockets;
using System.Text;
using Dpwa.Tests.Shared;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests the connections of a worker.</summary>
public sealed class DuplexTests : DuplexSuite
{
    private protected override ThreadModel Threads => ThreadModel.Dedicated;

    [Fact]
    public async Task Within_a_host_TCP_does_not_pace_its_packets()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Elsewhere a program does not choose.");
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(listener.LocalEndpoint, TestContext.Current.CancellationToken);
        using var connection = new DedicatedSocket(socket, isAccepted: false);

        Assert.Equal("reno", CongestionControlOf(socket));
    }

    [Fact]
    public void Between_machines_TCP_uses_BBR_where_that_is_allowed()
    {
        const string allowed = "/proc/sys/net/ipv4/tcp_allowed_congestion_control";
        Assert.SkipUnless(File.Exists(allowed) && File.ReadAllText(allowed).Contains("bbr"), "This system does not allow BBR.");
        using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        CongestionControl.Choose(socket, isWithinHost: true);

        CongestionControl.Choose(socket, isWithinHost: false);

        Assert.Equal("bbr", CongestionControlOf(socket));
    }

    /// <summary>Some systems, such as Windows Server 2016, lack socket options.</summary>
    [Fact]
    public async Task A_connection_works_without_the_options_of_TCP()
    {
        // Sockets of this family reject all options of TCP.
        using var folder = new TemporaryFolder();
        using var listener = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        listener.Bind(new UnixDomainSocketEndPoint(folder["socket"]));
        listener.Listen();
        var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await socket.ConnectAsync(listener.LocalEndPoint!, TestContext.Current.CancellationToken);
        using var client = new TcpDuplex(new DedicatedSocket(socket, isAccepted: false), "server");
        Socket accepted = await listener.AcceptAsync(TestContext.Current.CancellationToken);
        using var server = new TcpDuplex(new DedicatedSocket(accepted, isAccepted: true), "client");
        client.Post([7]);
        Assert.Equal([7], await Exchange(server, [], length: 1));
    }

    private static string CongestionControlOf(Socket socket)
    {
        const int tcp = 6, congestion = 13;
        byte[] name = new byte[16];
        int length = socket.GetRawSocketOption(tcp, congestion, name);
        return Encoding.ASCII.GetString(name, 0, length).TrimEnd('\0');
    }
}
