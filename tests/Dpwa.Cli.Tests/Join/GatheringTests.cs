using System.Net;
using Dpwa.Cli.Join;
using Dpwa.Cli.Tests.Support;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Join;

/// <summary>Tests whether a machine that has a rank waits for the others.</summary>
public sealed class GatheringTests
{
    [Theory(Timeout = TestLimits.Milliseconds)]
    [InlineData(true, "Waiting up to 300 s")]
    [InlineData(false, "The run starts with 1 of 2 workers")]
    public async Task A_failed_lease_renewal_does_not_change_whether_a_machine_waits(bool isGathering, string expected)
    {
        var options = new DpwaOptions { Discovery = new() { Gossip = 2 }, Timeout = TimeSpan.FromMinutes(1) };
        await using var host = new SocketHost(options, Lobby.Name);
        var lobby = new Lobby(options, host, isNew: true, isGathering);
        var listening = (IPEndPoint)host.Listen(new(Lobby.Name, "127.0.0.1", 0), lobby.Endpoint.Connections.AcceptedAsync)[0];
        WorkerAddress[] seeds = [new("", "127.0.0.1", listening.Port)];
        var search = new RankSearch(new(options, seeds, () => []), wait: null, _ => { });

        // The lobby rejects every renewal, because it comes from another cluster.
        using var keeper = new LeaseKeeper(new(options with { Cluster = "another" }, seeds, () => []));
        keeper.Add(await search.AcquireAsync(earlier: null, wanted: null));
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        string? said = null;

        await Gathering.WaitAsync(keeper, workers: 2, wait: null, search.IsGathering, Say, stop.Token);

        Assert.Null(Assert.Single(keeper.Replies).Answer);
        Assert.StartsWith(expected, said);

        void Say(string message)
        {
            said = message;
            stop.Cancel();
        }
    }
}
