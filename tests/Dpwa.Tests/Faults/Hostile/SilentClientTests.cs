using System.Net;
using System.Net.Sockets;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>Tests a client that connects but sends no message.</summary>
public class SilentClientTests
{
    /// <summary>
    /// After out-of-band data, the socket is readable but has 0 bytes available, as at the end of a connection. Waiting for the rest of a
    /// message must not keep others from being served.
    /// </summary>
    [Fact]
    public async Task A_client_that_starts_with_out_of_band_data_is_disconnected()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Other systems do not show it so.");
        await using AttackedWorker worker = await AttackedWorker.Published();
        using Socket hostile = RawClient.NewSocket();
        await hostile.ConnectAsync(IPAddress.Loopback, worker.Port, TestContext.Current.CancellationToken);
        ManualTimer timeout = await worker.Time.RunningTimerAsync();
        hostile.Send("!"u8, SocketFlags.OutOfBand);
        hostile.Send("?"u8);
        using RawClient honest = await RawClient.Connect(worker.Port);
        Assert.Equal(MessageType.Pong, (await honest.Ask(Frames.Request(MessageType.Ping, "client"))).Type);
        await timeout.ExpireAsync();
        await Eventually.Is(() => Inside.Open(worker.Node) == 1, "only the honest one is left");
    }
}
