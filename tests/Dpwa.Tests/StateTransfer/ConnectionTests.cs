using System.Runtime.InteropServices;
using Dpwa.Monitoring;
using Dpwa.Replication;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.StateTransfer;

/// <summary>Tests late joining through the public API.</summary>
public class ConnectionTests
{
    /// <summary>Larger than a piece of a transfer.</summary>
    private const int Large = 3_000_000;

    /// <summary>The workers only copy, so that no exchange changes a model.</summary>
    private static readonly DpwaOptions Quiet = new() { FetchProbability = 0 };

    [Theory]
    [InlineData(TransportChoice.Tcp, 100, false)]
    [InlineData(TransportChoice.Auto, Large, false)]
    [InlineData(TransportChoice.Auto, Large, true)]
    public async Task A_vector_is_copied_over_each_transport(TransportChoice transport, int length, bool encrypts)
    {
        DpwaOptions options = Mesh.Options with { Transport = transport, ClusterKey = encrypts ? Identities.Source : null };
        await using var mesh = Mesh.Start(2, options with { FetchProbability = 0 });
        float[] theirs = [.. Enumerable.Range(0, length).Select(i => i * 0.5f)], mine = new float[length];
        mesh.Step(0, theirs);

        BootstrapResult result = mesh.Workers[1].Bootstrap(mine);

        Assert.True(result.HasModel, result.Reason);
        Assert.True(theirs.AsSpan().SequenceEqual(mine));
        await Eventually.NothingIsLeased(mesh.Workers);
    }

    [Theory]
    [ClassData<EveryMethod>]
    public void A_vector_is_copied_with_its_clock_and_round_and_exchanges_follow(string method)
    {
        var logs = new RecordingLogs();
        using VirtualMesh mesh = Trained([1, 2, 3], steps: 2, EveryMethod.Options(method) with { LoggerFactory = logs });
        DpwaConnection joiner = mesh.Connect(1);
        float[] mine = new float[3];

        BootstrapResult result = joiner.Bootstrap(mine);

        Assert.Equal(("w1", 2d, 2L), (result.Peer, result.Clock, result.Step));
        Assert.Equal([1, 2, 3], mine);
        Assert.Equal((2, 2), (joiner.Clock, joiner.Status.Step));
        LogEntry warning = Assert.Single(logs.Of(nameof(LogMessages.InitialWeightsDiscarded)));

        // The pull publishes a model before its step, so that has one step less than the clock.
        Assert.Equal(("w1", method == "dpwa" ? "1" : "2"), (warning["Peer"], warning["Steps"]));
        mesh.AssertNothingIsLeased();
        mesh.Step(1, mine);
        Assert.NotEqual(0, joiner.Peers[0].BytesSent + joiner.Peers[0].Exchanges);
    }

    [Fact]
    public void A_parameter_set_gets_a_state_transfer_only_in_the_first_step()
    {
        using VirtualMesh mesh = Trained([1, 2, 3], steps: 20, Quiet);
        var set = new Set([7, 7, 7]);
        DpwaConnection joiner = mesh.Connect(1, set);

        joiner.UpdateSend(1);

        Assert.Equal([1f, 2f, 3f], set.Values);
        Assert.Equal((1, 21d), (set.Stores, joiner.Clock));
        set.Values.AsSpan().Fill(9);
        joiner.UpdateWait(1);
        joiner.UpdateSend(1);
        Assert.Equal([9f, 9f, 9f], set.Values);
    }

    [Fact]
    public void Bootstrap_none_disables_state_transfer()
    {
        using VirtualMesh mesh = Trained([1, 2, 3], steps: 20, Quiet);
        var set = new Set([7, 7, 7]);
        DpwaConnection joiner = mesh.Connect(1, set, mesh.Options with { Bootstrap = BootstrapSource.None });
        joiner.UpdateSend(1);
        Assert.Equal([7f, 7f, 7f], set.Values);
    }

    /// <summary>Otherwise, a worker that was restarted would set the others back.</summary>
    [Theory]
    [InlineData(40, true)]
    [InlineData(50, false)]
    public void After_a_checkpoint_only_a_newer_model_is_copied(double clock, bool isOutdated)
    {
        using VirtualMesh mesh = Trained([1, 2, 3], steps: 110, Quiet);
        var set = new Set([7, 7, 7]);
        DpwaConnection resumed = mesh.Connect(1, set);
        resumed.Worker.Checkpoints.Import(new CheckpointState(Clock: clock, Step: 5));
        resumed.UpdateSend(1);
        Assert.Equal(isOutdated ? [1f, 2f, 3f] : [7f, 7f, 7f], set.Values);
        Assert.Equal(isOutdated ? 111 : clock + 1, resumed.Clock);
        Assert.Throws<InvalidOperationException>(() => resumed.Bootstrap());
    }

    /// <summary>As in Python's <c>step</c>: the old model must neither be published nor come back from the peer.</summary>
    [Fact]
    public void UpdateWait_may_precede_the_initial_state_transfer()
    {
        using VirtualMesh mesh = Trained([1, 2, 3], steps: 20, new());
        float[] theirs = [1, 2, 3];
        var mine = new Set([7, 7, 7]);
        DpwaConnection joiner = mesh.Connect(1, mine);

        joiner.UpdateWait(1);
        joiner.UpdateSend(1);
        mesh.Cluster.Run(VirtualMesh.Batch);
        joiner.UpdateWait(1);

        Assert.Equal(UpdateOutcome.Averaged, mesh.Workers[0].UpdateWait(theirs, 1).Outcome);
        Assert.Equal([1f, 2f, 3f], mine.Values);
        Assert.Equal([1f, 2f, 3f], theirs);
    }

    /// <summary>The peer serves one copy of its model at a time, so the first worker must say that it needs no more.</summary>
    [Fact]
    public void Workers_that_return_together_do_not_block_each_other()
    {
        using VirtualMesh mesh = Trained(new float[Large], steps: 2, Quiet, workers: 3);
        foreach (int worker in (int[])[1, 2])
        {
            DpwaConnection back = mesh.Connect(worker, new Set(new float[Large]));
            back.RemovePeer($"w{4 - worker}");
            back.Worker.Checkpoints.Import(new CheckpointState(Clock: 5, Step: 5));
            BootstrapResult result = back.Bootstrap();
            Assert.EndsWith("is not newer", result.Reason, StringComparison.Ordinal);
            Assert.InRange(result.Waited, TimeSpan.Zero, TimeSpan.FromMilliseconds(10));
        }
    }

    [Theory]
    [InlineData(-1)]
    [InlineData(11 * 86_400_000.0)]
    public void An_invalid_timeout_is_rejected_without_side_effects(double milliseconds)
    {
        using var mesh = VirtualMesh.Start(1);
        DpwaConnection worker = mesh.Workers[0];
        var wait = TimeSpan.FromMilliseconds(milliseconds);
        Assert.Throws<ArgumentOutOfRangeException>(() => worker.Bootstrap(new float[1], wait));
        Assert.False(worker.Bootstrap(new float[1]).HasModel);
        worker.UpdateSend([1], 1);
        Assert.Equal(UpdateOutcome.NoPeer, worker.UpdateWait([1], 1).Outcome);

        // An exception would cost the program its trained model.
        Assert.Equal(0, worker.FinalMerge([1], 1, wait).Merged);
    }

    [Fact]
    public void A_mismatched_model_is_not_copied_and_the_difference_is_reported()
    {
        using VirtualMesh mesh = Trained([1, 2, 3], steps: 2, Quiet);
        float[] mine = [7, 7];
        BootstrapResult result = mesh.Connect(1).Bootstrap(mine);
        Assert.Contains("runs another model", result.Reason, StringComparison.Ordinal);
        Assert.Equal([7f, 7f], mine);
    }

    /// <summary>While the worker serves one client, it tells others that it is busy.</summary>
    [Fact]
    public void Concurrent_transfers_are_limited_to_max_serves()
    {
        const int length = 100_000;
        using VirtualMesh mesh = Trained(new float[length], steps: 1, Quiet with { MaxServes = 1 }, workers: 3);
        mesh.Cluster.Faults = _ => new() { Window = 1000 };
        VirtualDuplex slow = Client(1), next = Client(2);
        Assert.Equal(MessageType.Snapshot, Ask(slow, "w2", MessageType.Fetch).Type);
        Assert.Equal(RefusalReason.Busy, Ask(next, "w3", MessageType.Fetch).Reason);

        // The limit applies only to parameters, not to small answers.
        Assert.Equal(MessageType.Pong, Ask(Client(2), "w3", MessageType.Ping).Type);
        slow.Abort();
        mesh.AssertNothingIsLeased();
        Assert.Equal(MessageType.Snapshot, Ask(next, "w3", MessageType.Fetch).Type);

        VirtualDuplex Client(int worker)
        {
            VirtualHost client = new(mesh.Cluster, worker, mesh.Options.Workers[worker], incarnation: 0), server = mesh.Cluster.Host(0)!;
            (VirtualDuplex mine, VirtualDuplex theirs) = VirtualDuplex.Pair(client, server);
            server.Run(() => server.Accept!(theirs));
            return mine;
        }

        // Does not read the body of the answer.
        WireMessage Ask(VirtualDuplex client, string name, MessageType type)
        {
            client.Post(Frames.Of(Frames.Request(type, name, fingerprint: ParameterLayout.Flat(length).Fingerprint)));
            mesh.Cluster.Run(VirtualMesh.Batch);
            Task<WireMessage> answer = Frames.ReadAsync(client);
            Assert.True(answer.IsCompleted);
            return answer.Result;
        }
    }

    /// <summary>Returns a cluster in which only the first worker has started, and has taken some steps.</summary>
    private static VirtualMesh Trained(float[] model, int steps, DpwaOptions options, int workers = 2)
    {
        var mesh = new VirtualMesh(workers, options);
        mesh.Connect(0);
        for (int step = 0; step < steps; step++)
            mesh.Step(0, model);
        return mesh;
    }

    private sealed class Set(float[] values) : IParameterSet
    {
        public float[] Values => values;

        public int Stores { get; private set; }

        public ParameterLayout Layout { get; } = ParameterLayout.Flat(values.Length);

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(values.AsSpan());

        public void Store(ReadOnlySpan<TensorRange> ranges) => Stores++;
    }
}
