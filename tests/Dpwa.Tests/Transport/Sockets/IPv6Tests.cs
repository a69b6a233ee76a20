using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests workers on machines with IPv6.</summary>
public class IPv6Tests
{
    /// <summary>The Python library dpwa has no IPv6.</summary>
    [Theory]
    [InlineData("localhost", "::", "127.0.0.1")]
    [InlineData("localhost", "::", "::1")]
    [InlineData("::1", null, "::1")]
    public async Task Workers_exchange_over_IPv6_and_those_that_listen_everywhere_over_both(string host, string? listen, string reachedAt)
    {
        IPv6.SkipWithout();
        await using DpwaConnection server = Worker(new WorkerAddress("w1", host, 0) { Listen = listen });
        server.UpdateSend([3], 1);
        await using DpwaConnection client = Worker(new WorkerAddress("w2", reachedAt, 0));
        client.AddPeer(new WorkerAddress("w1", reachedAt, Pair.PortOf(server.ListenEndPoint)));
        server.AddPeer(new WorkerAddress("w2", reachedAt, Pair.PortOf(client.ListenEndPoint)));
        float[] values = [1];
        UpdateResult result = await Exchanges.NextAsync(client, values);
        Assert.True(result.Outcome == UpdateOutcome.Averaged, result.Reason);
        Assert.Equal([2f], values);

        static DpwaConnection Worker(WorkerAddress self) =>
            new(self.Name, new DpwaOptions { Workers = [self], Bootstrap = BootstrapSource.None, TimeProvider = new ManualTime() });
    }
}
