using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Peers;

/// <summary>Tests what happens if a worker is started twice and both processes keep running.</summary>
public class DuplicateNameTests
{
    [Theory]
    [ClassData<EveryMethod>]
    public void Two_processes_with_one_name_are_reported_by_every_worker(string method)
    {
        using var mesh = new VirtualMesh(2, EveryMethod.Options(method));
        RecordingLogs[] logs = [new(), new(), new()];
        DpwaConnection[] workers =
            [.. logs.Select((log, i) => mesh.Connect(Math.Min(i, 1), null, mesh.Options with { LoggerFactory = log }))];
        for (int step = 0; step < 10; step++)
        {
            foreach (DpwaConnection worker in workers)
            {
                worker.UpdateSend([0], 1);
                mesh.Cluster.Run(VirtualMesh.Batch);
                worker.UpdateWait([0], 1);
            }
        }

        Assert.All(workers, worker => Assert.Equal(["w2"], worker.Status.DuplicateNames));
        Assert.All(logs, log => Assert.Equal("w2", Assert.Single(log.Of(nameof(LogMessages.TwoProcesses)))["Worker"]));
    }

    [Fact]
    public void A_restarted_worker_is_not_reported_as_a_duplicate()
    {
        var peer = new PeerRecord(1);
        for (ulong life = 1; life < 20; life++)
        {
            foreach (ulong heard in (ulong[])[life, life + 1, life, life + 1])
                peer.MessageReceived(TimeSpan.FromMinutes(2 * life), heard);
            Assert.False(peer.HasDuplicateName(TimeSpan.FromMinutes(2 * life)));
        }
    }

    [Fact]
    public void A_duplicate_worker_is_forgotten_once_it_is_silent()
    {
        var peer = new PeerRecord(1);
        for (ulong i = 0; i < 10; i++)
            peer.MessageReceived(TimeSpan.Zero, 1 + i % 2);
        Assert.True(peer.HasDuplicateName(TimeSpan.FromSeconds(10)));
        Assert.False(peer.HasDuplicateName(TimeSpan.FromSeconds(61)));
    }
}
