using Dpwa.Peers;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Transport.Rpc;

/// <summary>Tests that a worker learns nothing from messages that are not meant for it.</summary>
public class MisdirectedMessageTests
{
    [Theory]
    [InlineData("theirs", "w1")]
    [InlineData("", "w3")]
    public void A_message_of_another_cluster_or_for_another_receiver_changes_nothing(string cluster, string receiver)
    {
        using var mesh = VirtualMesh.Published([[1], [3]]);
        PeerStatus before = Assert.Single(mesh.Workers[0].Peers);
        VirtualHost worker = mesh.Cluster.Host(0)!;
        (VirtualDuplex client, VirtualDuplex accepted) = VirtualDuplex.Pair(mesh.Cluster.Host(1)!, worker);
        mesh.Cluster.After(TimeSpan.Zero, () => worker.Run(() => worker.Accept!(accepted)));

        // Incarnations that alternate are the sign of two processes with one name.
        WireMessage ping = Frames.Request(MessageType.Ping, "w2", cluster) with { Receiver = NameHash.Of(receiver) };
        for (ulong i = 0; i < 10; i++)
            Send(ping with { Incarnation = 1 + i % 2, HasDuplicateName = true });
        Link link = Assert.Single(Inside.LinksOf(mesh.Workers[0]));
        Send(ping with { Type = MessageType.Goodbye });

        Assert.Equal((0ul, null), (link.Peer, link.Record));
        Assert.Empty(mesh.Workers[0].Status.DuplicateNames);
        Assert.Equal(before, Assert.Single(mesh.Workers[0].Peers));
        Assert.Equal(UpdateOutcome.Averaged, mesh.Step(0, [1]).Outcome);

        void Send(WireMessage message)
        {
            client.Post(Frames.Of(message));
            mesh.Cluster.Run(TimeSpan.FromMilliseconds(10));
        }
    }

    [Fact]
    public void A_worker_that_was_removed_is_told_so_and_what_to_do()
    {
        using var mesh = VirtualMesh.Published([[1], [3]]);
        mesh.Workers[0].RemovePeer("w2");

        string? reason = mesh.Step(1, [3]).Reason;

        Assert.Contains("does not list this worker as a peer. Add this worker under 'workers'", reason, StringComparison.Ordinal);
    }
}
