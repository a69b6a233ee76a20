using System.Net;
using System.Net.Sockets;
using Dpwa.Transport;
using Dpwa.Transport.Sockets;

namespace Dpwa.Long.Tests.Runtime;

public class ConnectorTests
{
    /// <summary>Once, the socket was disposed between its connection and its first use, which ended the process.</summary>
    [Fact]
    public void A_connection_aborted_while_opening_fails_like_any_other()
    {
        using var listener = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        listener.Listen();
        var worker = new WorkerAddress("w1", "127.0.0.1", ((IPEndPoint)listener.LocalEndPoint!).Port);
        var random = new Random(1);
        for (int i = 0; i < 2000; i++)
        {
            using var late = new CancellationTokenSource();
            using var start = new Barrier(2);
            int hesitates = random.Next(3000);
            var giveUp = new Thread(() =>
            {
                start.SignalAndWait();
                Thread.SpinWait(hesitates);
                late.Cancel();
            });
            giveUp.Start();
            start.SignalAndWait();
            Exception? failure = Record.Exception(() => SocketConnector.Connect(worker, proxy: null, late.Token).Dispose());
            giveUp.Join();
            Assert.True(failure is null or TransportException, $"{failure}");
            while (listener.Poll(0, SelectMode.SelectRead))
                listener.Accept().Dispose();
        }
    }
}
