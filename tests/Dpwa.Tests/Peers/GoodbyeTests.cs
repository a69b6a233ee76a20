using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Peers;

/// <summary>Tests that workers send no request to a peer that has said goodbye, until the back-off of about 30 s has ended.</summary>
public class GoodbyeTests
{
    private const int Steps = 40;

    [Theory]
    [InlineData("auto")]
    [ClassData<EveryMethod>]
    public void A_worker_that_shut_down_gets_no_more_requests(string method)
    {
        float[][] models = [[1], [2], [3]];
        using var mesh = VirtualMesh.Published(models, EveryMethod.Options(method));
        Train(workers: 3);

        foreach (int leaving in (int[])[2, 1])
        {
            mesh.Workers[leaving].Dispose();
            string name = $"w{leaving + 1}";
            mesh.RunUntil(() => mesh.Workers[..leaving].All(worker => worker.Peers.Single(p => p.Name == name).State == PeerState.Left));
            List<MessageType> received = ListenInPlaceOf(mesh, leaving);

            UpdateResult[] results = Train(workers: leaving);

            Assert.DoesNotContain(results, result => result.Peer == name);
            if (leaving == 1 && method is not ("sparse" or "gosgd"))
                Assert.All(results, result => Assert.Equal(UpdateOutcome.NoPeer, result.Outcome));

            // Heartbeats find out whether it has returned. They are not requests, so nobody waits for a response.
            Assert.Equal([MessageType.Heartbeat], received.Distinct());
        }

        UpdateResult[] Train(int workers) => [.. Enumerable.Range(0, Steps).SelectMany(_ => mesh.Step(models[..workers]))];
    }

    /// <summary>Records the first message of each connection to the address of a worker, and hangs up.</summary>
    private static List<MessageType> ListenInPlaceOf(VirtualMesh mesh, int index)
    {
        List<MessageType> received = [];
        mesh.Cluster.StartHost(index).Accept = async duplex =>
        {
            using (duplex)
                received.Add((await Frames.ReadAsync(duplex)).Type);
        };
        return received;
    }
}
