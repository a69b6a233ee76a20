using System.Runtime.InteropServices;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Tests.Hostile;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Bootstrap;

/// <summary>Tests late joining over real connections, through the public API.</summary>
public class ConnectionTests
{
    private const int Limit = 60_000;
    private static readonly DpwaOptions Options = new()
    {
        Method = "dpwa",
        Nodes = [new DpwaNode("w1", "127.0.0.1", 0)],
        Timeout = TimeSpan.FromSeconds(20),
        Seed = 1,
    };

    [Theory(Timeout = Limit)]
    [InlineData(TransportChoice.Tcp, 100, false)]
    [InlineData(TransportChoice.Auto, 5_000_000, false)]
    [InlineData(TransportChoice.SharedMemory, 100, false)]
    [InlineData(TransportChoice.Auto, 5_000_000, true)]
    public async Task A_vector_is_taken_over_by_whoever_asks_for_it(TransportChoice transport, int length, bool encrypts)
    {
        DpwaOptions options = Options with { Transport = transport, ClusterKey = encrypts ? Identities.Source : null };
        float[] theirs = [.. Enumerable.Range(0, length).Select(i => i * 0.5f)];
        await using DpwaConnection donor = Trained(options, theirs);
        var logs = new RecordingLogs();
        await using DpwaConnection joiner = Joiner(options with { LoggerFactory = logs }, donor);
        float[] mine = new float[length];

        BootstrapResult result = await Task.Run(() => joiner.Bootstrap(mine));

        Assert.True(result.HasModel, result.Reason);
        Assert.Equal(("w1", 2d, 2L), (result.Peer, result.Clock, result.Round));
        Assert.Equal(theirs, mine);
        Assert.Equal(2, joiner.Clock);
        Assert.Equal(3, joiner.ExportState().Round + 1);
        await logs.Logged(21);
        await Eventually.NothingIsLeased(donor, joiner);

        // Afterwards, exchanges work as usual.
        joiner.UpdateSend(mine, 1);
        Assert.Equal(UpdateOutcome.Averaged, (await Task.Run(() => joiner.UpdateWait(mine, 1))).Outcome);
    }

    [Fact(Timeout = Limit)]
    public async Task A_parameter_set_takes_it_over_in_the_first_step_and_never_again()
    {
        await using DpwaConnection donor = Trained(Options, [1, 2, 3], steps: 20);
        var set = new Set([7, 7, 7]);
        await using DpwaConnection joiner = Joiner(Options with { FetchProbability = 0 }, donor, set);

        await Task.Run(() => joiner.UpdateSend(1));

        Assert.Equal([1f, 2f, 3f], set.Values);
        Assert.Equal((1, 21d), (set.Stores, joiner.Clock));
        set.Values.AsSpan().Fill(9);
        joiner.UpdateWait(1);
        joiner.UpdateSend(1);
        Assert.Equal([9f, 9f, 9f], set.Values);
    }

    [Fact(Timeout = Limit)]
    public async Task With_bootstrap_none_nothing_is_taken_over()
    {
        await using DpwaConnection donor = Trained(Options, [1, 2, 3], steps: 20);
        var set = new Set([7, 7, 7]);
        await using DpwaConnection joiner = Joiner(Options with { Bootstrap = BootstrapSource.None, FetchProbability = 0 }, donor, set);
        joiner.UpdateSend(1);
        Assert.Equal([7f, 7f, 7f], set.Values);
    }

    /// <summary>Otherwise, a worker that was restarted would set the others back.</summary>
    [Theory(Timeout = Limit)]
    [InlineData(50, true)]
    [InlineData(60, false)]
    public async Task After_a_checkpoint_only_a_newer_model_is_copied(double clock, bool isOutdated)
    {
        await using DpwaConnection donor = Trained(Options, [1, 2, 3], steps: 110);
        var set = new Set([7, 7, 7]);
        await using DpwaConnection resumed = Joiner(Options with { FetchProbability = 0 }, donor, set);
        resumed.ImportState(new WorkerState(Clock: clock, Round: 5, Weight: 1));
        resumed.UpdateSend(1);
        Assert.Equal(isOutdated ? [1f, 2f, 3f] : [7f, 7f, 7f], set.Values);
        Assert.Equal(isOutdated ? donor.Clock + 1 : clock + 1, resumed.Clock);
        Assert.Throws<InvalidOperationException>(() => resumed.Bootstrap());
    }

    /// <summary>As in Python's <c>step</c>: the old model must neither be published nor come back from the peer.</summary>
    [Fact(Timeout = Limit)]
    public async Task A_step_may_end_before_the_first_one_copies_a_model()
    {
        DpwaOptions gossip = Options with { Exchange = ExchangeKind.Swap };
        Set theirs = new([1, 2, 3]), mine = new([7, 7, 7]);
        await using var donor = new DpwaConnection("w1", gossip with { FetchProbability = 0 }, theirs);
        await using DpwaConnection joiner = Joiner(gossip, donor, mine);
        for (int step = 0; step < 20; step++)
        {
            donor.UpdateSend(1);
            donor.UpdateWait(1);
        }

        joiner.UpdateWait(1);
        await Task.Run(() => joiner.UpdateSend(1));
        while (donor.UpdateWait(1).Incoming is null)
            donor.UpdateSend(1);
        joiner.UpdateWait(1);

        Assert.Equal([1f, 2f, 3f], mine.Values);
        Assert.Equal([1f, 2f, 3f], theirs.Values);
    }

    /// <summary>The peer serves one copy of its model at a time, so the first worker must say that it needs no more.</summary>
    [Fact(Timeout = Limit)]
    public async Task Workers_that_return_together_do_not_block_each_other()
    {
        const int parameters = 3_000_000; // more than one piece
        await using DpwaConnection donor = Trained(Options, new float[parameters]);
        await using DpwaConnection second = Joiner(Options, donor, new Set(new float[parameters])),
            third = Joiner(Options, donor, new Set(new float[parameters]), "w3");
        foreach (DpwaConnection back in new[] { second, third })
        {
            back.ImportState(new WorkerState(Clock: 5, Round: 5, Weight: 1));
            Assert.EndsWith("is not newer", back.Bootstrap(TimeSpan.FromSeconds(5)).Reason, StringComparison.Ordinal);
        }
    }

    [Theory(Timeout = Limit)]
    [InlineData(-1)]
    [InlineData(11 * 86_400_000.0)]
    public async Task A_time_to_wait_that_is_none_is_refused_before_anything_is_done(double milliseconds)
    {
        await using var node = new DpwaConnection("w1", Options);
        var wait = TimeSpan.FromMilliseconds(milliseconds);
        Assert.Throws<ArgumentOutOfRangeException>(() => node.Bootstrap(new float[1], wait));
        Assert.False(node.Bootstrap(new float[1]).HasModel);
        node.UpdateSend([1], 1);
        Assert.Equal(UpdateOutcome.NoPeer, node.UpdateWait([1], 1).Outcome);

        // An exception would cost the program its trained model.
        Assert.Equal(0, node.FinalMerge([1], 1, wait).Merged);
    }

    [Fact(Timeout = Limit)]
    public async Task Another_model_is_not_taken_over_and_the_difference_is_named()
    {
        await using DpwaConnection donor = Trained(Options, [1, 2, 3]);
        await using DpwaConnection joiner = Joiner(Options, donor);
        float[] mine = [7, 7];
        BootstrapResult result = await Task.Run(() => joiner.Bootstrap(mine));
        Assert.Contains("runs another model", result.Reason, StringComparison.Ordinal);
        Assert.Equal([7f, 7f], mine);
    }

    /// <summary>While the worker serves one client, it tells others that it is busy.</summary>
    [Fact(Timeout = Limit)]
    public async Task No_more_than_max_serves_are_served_at_a_time()
    {
        await using HostileScene scene = await HostileScene.Published(new float[8_000_000], o => o with { MaxServes = 1 });
        ulong fingerprint = ParameterLayout.Flat(8_000_000).Fingerprint;
        using RawClient slow = await RawClient.Connect(scene.Port);
        await slow.Send(Frames.Request(MessageType.Fetch, "slow", fingerprint: fingerprint));
        await Eventually.Is(() => Inside.Leased(scene.Node) > 0, "the first is being served");
        using RawClient next = await RawClient.Connect(scene.Port);
        await next.Send(Frames.Request(MessageType.Fetch, "next", fingerprint: fingerprint));
        Assert.Equal(RefusalReason.Busy, (await next.Receive()).Header.Reason);

        // The limit applies only to parameters, not to small answers.
        await next.Send(Frames.Request(MessageType.Ping, "next"));
        Assert.Equal(MessageType.Pong, (await next.Receive()).Header.Type);
        await slow.Receive();
        await Eventually.NothingIsLeased(scene.Node);
        await next.Send(Frames.Request(MessageType.Fetch, "next", fingerprint: fingerprint));
        Assert.Equal(MessageType.Snapshot, (await next.Receive()).Header.Type);
    }

    private static DpwaConnection Trained(DpwaOptions options, float[] values, int steps = 2)
    {
        var node = new DpwaConnection("w1", options);
        for (int step = 0; step < steps; step++)
        {
            node.UpdateSend(values, 1);
            node.UpdateWait(values, 1);
        }

        return node;
    }

    private static DpwaConnection Joiner(DpwaOptions options, DpwaConnection donor, Set? set = null, string name = "w2")
    {
        DpwaNode self = new(name, "127.0.0.1", 0);
        DpwaOptions mine = options with { Nodes = [self] };
        DpwaConnection joiner = set is null ? new(name, mine) : new(name, mine, set);
        joiner.AddPeer(new DpwaNode("w1", "127.0.0.1", Pair.PortOf(donor.ListenEndPoint)));
        donor.AddPeer(self with { Port = Pair.PortOf(joiner.ListenEndPoint) });
        return joiner;
    }

    private sealed class Set(float[] values) : IParameterSet
    {
        public float[] Values => values;

        public int Stores { get; private set; }

        public ParameterLayout Layout { get; } = ParameterLayout.Flat(values.Length);

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(values.AsSpan());

        public void Load()
        {
        }

        public void Store() => Stores++;
    }
}
