using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Transport.Rpc;

/// <summary>Tests timeouts and deadlines, to the millisecond.</summary>
public class TimeTests
{
    private const int Piece = 64 * 1024, Length = 400_000;
    private static readonly TimeSpan Timeout = new DpwaOptions().Timeout, Millisecond = TimeSpan.FromMilliseconds(1);
    private static readonly TimeSpan RoundTrip = 2 * Millisecond;

    [Theory]
    [ClassData<PairwiseMethods>]
    public void A_peer_that_does_not_answer_costs_one_timeout(string method)
    {
        float[][] models = [[1], [3]];
        using var mesh = VirtualMesh.Published(models, EveryMethod.Options(method));
        mesh.Cluster.Freeze(1, true);

        mesh.Workers[0].UpdateSend(models[0], 1);

        Assert.Equal(RoundTrip + Timeout, mesh.RunUntil(() => Inside.IsIdle(mesh.Workers[0])));
        Assert.Equal(UpdateOutcome.TimedOut, mesh.Workers[0].UpdateWait(models[0], 1).Outcome);
    }

    [Fact]
    public void A_transfer_needs_at_least_4_KiB_of_progress_per_timeout()
    {
        const int enough = 4 * 1024;
        TimeSpan pause = Timeout - Millisecond;

        UpdateResult result = FetchFromSlowPeer(pause, [enough, enough, enough, enough, enough - 1]);

        Assert.Equal((UpdateOutcome.TimedOut, 2 * RoundTrip + 4 * pause + Timeout), (result.Outcome, result.Waited));
        Assert.Matches("did not finish the transfer within 2.5 s", result.Reason);
    }

    [Fact]
    public void An_exchange_never_takes_longer_than_its_deadline_however_it_progresses()
    {
        UpdateResult result = FetchFromSlowPeer(Timeout / 2, [.. Enumerable.Repeat(Piece, 22)]);

        Assert.Equal(UpdateOutcome.TimedOut, result.Outcome);
        Assert.InRange(result.Waited, 10 * Timeout, 10 * Timeout + 2 * RoundTrip);
        Assert.Contains("within 25 s", result.Reason, StringComparison.Ordinal);
    }

    /// <summary>In the Python library dpwa, such clients block the training thread.</summary>
    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("dpwa")]
    public void A_client_that_takes_too_long_over_a_snapshot_is_cut_off_and_its_lease_ends(string method)
    {
        float[][] models = [new float[Length], new float[Length]];
        using var mesh = VirtualMesh.Published(models, EveryMethod.Options(method));
        mesh.Cluster.Faults = _ => new() { Window = Piece };
        mesh.Workers[1].UpdateSend(models[1], 1);
        mesh.RunUntil(() => Inside.HoldsLeases(mesh.Workers[0]));

        mesh.Cluster.Freeze(1, true);

        // The side that is asked waits twice as long, so that the other one gives up first.
        Assert.Equal(2 * Timeout, mesh.RunUntil(() => !Inside.HoldsLeases(mesh.Workers[0])));
        Assert.Equal(0, Inside.Open(mesh.Workers[0]));
    }

    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("dpwa")]
    public void A_snapshot_reports_its_staleness(string method)
    {
        float[][] models = [[1], [3]];
        using var mesh = VirtualMesh.Published(models, EveryMethod.Options(method));
        mesh.Cluster.Run(TimeSpan.FromSeconds(7));

        UpdateResult result = mesh.Step(0, models[0]);

        // The heartbeats have opened a connection, so the request arrives after one way.
        Assert.Equal(TimeSpan.FromSeconds(7) + Millisecond, result.Age - result.Transfer);
    }

    /// <summary>Runs a step with a peer that pauses before each piece of its snapshot. A pull's answer is the simplest to script.</summary>
    private static UpdateResult FetchFromSlowPeer(TimeSpan pause, int[] pieces)
    {
        using var mesh = VirtualMesh.Start(2, new() { Method = "dpwa" });
        mesh.Cluster.Host(1)!.Accept = AnswerAsync;
        float[] model = new float[Length];
        mesh.Workers[0].UpdateSend(model, 1);
        return mesh.Workers[0].UpdateWait(model, 1);

        async ValueTask AnswerAsync(IDuplex connection)
        {
            WireMessage request = await Frames.ReadAsync(connection);
            byte[] answer = Frames.Of(Frames.Reply(request, MessageType.Snapshot, "w2"), Frames.Payload(new float[Length]));
            int sent = WireMessage.ModelSize - 1;
            connection.Post(answer.AsSpan(0, sent));
            foreach (int piece in pieces)
            {
                await mesh.Cluster.Events.Until(mesh.Cluster.Now + pause);
                connection.Post(answer.AsSpan(sent, piece));
                sent += piece;
            }
        }
    }
}
