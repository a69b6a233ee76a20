using Dpwa.Peers;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Peers;

/// <summary>Tests what happens if a worker is started twice and both processes keep running.</summary>
public class DuplicateNameTests
{
    [Theory]
    [InlineData(ExchangeKind.Pull)]
    [InlineData(ExchangeKind.PushSum)]
    [InlineData(ExchangeKind.Swap)]
    public async Task Two_processes_with_one_name_are_reported_by_every_worker(ExchangeKind kind)
    {
        DpwaOptions options = new() { Method = "dpwa", Transport = TransportChoice.Tcp, Exchange = kind };
        RecordingLogs[] logs = [new(), new(), new()];
        DpwaConnection[] workers =
        [
            .. ((string[])["w1", "w2", "w2"]).Select(
                (name, i) => new DpwaConnection(name, options with { Nodes = [new(name, "127.0.0.1", 0)], LoggerFactory = logs[i] })),
        ];
        DpwaNode AddressOf(int index, string name) => new(name, "127.0.0.1", Pair.PortOf(workers[index].ListenEndPoint));
        workers[0].AddPeer(AddressOf(1, "w2"));
        workers[1].AddPeer(AddressOf(0, "w1"));
        workers[2].AddPeer(AddressOf(0, "w1"));

        float[][] values = [new float[10], new float[10], new float[10]];
        while (!workers.All(worker => worker.Status.DuplicateNames.Contains("w2")))
        {
            for (int i = 0; i < workers.Length; i++)
                workers[i].UpdateSend(values[i], 1);
            await Task.WhenAll(workers.Select((worker, i) => Task.Run(() => worker.UpdateWait(values[i], 1))));
            TestContext.Current.CancellationToken.ThrowIfCancellationRequested();
        }

        foreach (RecordingLogs log in logs)
        {
            await log.Logged(18);
            Assert.Equal("two processes use the name w2: stop one of them, or start it with another name", Assert.Single(log.Of(18)));
        }

        await Task.WhenAll(workers.Select(worker => worker.DisposeAsync().AsTask()));
    }

    [Fact]
    public void A_worker_that_restarts_is_not_taken_for_two()
    {
        var peer = new PeerRecord(1);
        for (ulong life = 1; life < 20; life++)
        {
            foreach (ulong heard in (ulong[])[life, life + 1, life, life + 1])
                peer.Heard(TimeSpan.FromMinutes(2 * life), heard);
            Assert.False(peer.Health.HasDuplicateName(TimeSpan.FromMinutes(2 * life)));
        }
    }

    [Fact]
    public void Of_two_workers_with_one_name_a_silent_one_is_forgotten()
    {
        var peer = new PeerRecord(1);
        for (ulong i = 0; i < 10; i++)
            peer.Heard(TimeSpan.Zero, 1 + i % 2);
        Assert.True(peer.Health.HasDuplicateName(TimeSpan.FromSeconds(10)));
        Assert.False(peer.Health.HasDuplicateName(TimeSpan.FromSeconds(61)));
    }
}
