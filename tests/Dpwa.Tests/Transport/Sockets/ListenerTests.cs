using System.Net;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests where a worker listens, and what the errors say.</summary>
public class ListenerTests
{
    [Theory]
    [InlineData("10.8.0.1", "10.8.0.1")]
    [InlineData("fd08::1 10.8.0.1 10.9.0.1 10.8.0.1", "10.8.0.1 10.9.0.1 fd08::1")]
    [InlineData("::1 127.0.0.1", "127.0.0.1 ::1")]
    [InlineData("127.0.0.1 10.8.0.1", "10.8.0.1 127.0.0.1")]
    [InlineData("127.0.1.1 10.8.0.1", "10.8.0.1 127.0.1.1")]
    public void A_worker_listens_at_each_address_of_its_name_and_nowhere_else(string ofName, string expected)
    {
        IPAddress[] addresses = [.. ofName.Split(' ').Select(IPAddress.Parse)];
        Assert.Equal(expected, string.Join(' ', SocketListener.AddressesFor(addresses).Select(address => address.ToString())));
    }

    [Fact]
    public void The_error_for_a_port_in_use_names_the_worker_and_the_port()
    {
        using var first = SocketListener.Listen(new WorkerAddress("w1", "127.0.0.1", 0), socket => socket.Dispose());
        int port = DuplexPair.PortOf(first.EndPoints[0]);
        string message = Assert.Throws<DpwaBindException>(() => SocketListener.Listen(
            new WorkerAddress("w2", "127.0.0.1", port) { Source = "dpwa.yaml:4:5" }, socket => socket.Dispose())).Message;
        Assert.StartsWith($"dpwa.yaml:4:5: worker 'w2': port {port} of 127.0.0.1 is in use", message, StringComparison.Ordinal);
    }

    [Fact]
    public void A_port_is_free_as_soon_as_its_worker_no_longer_listens()
    {
        // Not port 0: the system could give such a port to a connection of another test meanwhile.
        var worker = new WorkerAddress("w1", "127.0.0.1", FreePorts.FindRange(IPAddress.Loopback, 1));
        for (int i = 0; i < 20; i++)
            SocketListener.Listen(worker, socket => socket.Dispose()).Dispose();
    }
}
