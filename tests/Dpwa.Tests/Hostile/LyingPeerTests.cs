using System.Collections.Concurrent;
using Dpwa.Protocol;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hostile;

/// <summary>
/// Tests peers that send invalid answers in time. Each is rejected and logged once, the parameters stay as they are, and
/// the worker goes on with others.
/// </summary>
public class LyingPeerTests
{
    [Theory]
    [InlineData(80)]
    [InlineData(MessageHeader.Size + 17)]
    [InlineData(-1)]
    public Task A_damaged_answer_is_rejected(int place) => IsRejected(r =>
    {
        byte[] answer = Answers.Good(r);
        answer[place < 0 ? answer.Length + place : place] ^= 1;
        return answer;
    }, "Checksum");

    /// <summary>In the Python library dpwa, a NaN from one peer spread to all workers in one step.</summary>
    [Theory]
    [InlineData(float.NaN, 0)]
    [InlineData(float.PositiveInfinity, 50)]
    [InlineData(float.NegativeInfinity, HostileScene.Length - 1)]
    public Task Parameters_that_are_not_finite_are_rejected(float value, int place) => IsRejected(r =>
    {
        float[] values = Answers.Values;
        values[place] = value;
        return Answers.Snapshot(r, h => h, Frames.Payload(values));
    }, "NotFinite", "a NaN or an infinity");

    [Theory]
    [InlineData(double.NaN, 1, "clock")]
    [InlineData(double.PositiveInfinity, 1, "clock")]
    [InlineData(-1, 1, "clock")]
    [InlineData(1, double.NaN, "weight")]
    [InlineData(1, double.PositiveInfinity, "weight")]
    [InlineData(1, 0, "weight")]
    public Task An_impossible_clock_or_weight_is_rejected(double clock, double weight, string text) =>
        IsRejected(r => Answers.Snapshot(r, h => h with { Clock = clock, Weight = weight }), "BadState", text);

    /// <summary>In the Python library dpwa, negative losses led to extrapolation instead of averaging.</summary>
    [Theory]
    [InlineData("loss", 0, -1)]
    [InlineData("loss", 0, double.NaN)]
    [InlineData("constant", 0.5, -1)]
    [InlineData("constant", 0.5, double.PositiveInfinity)]
    public Task An_impossible_loss_is_rejected_where_losses_count(string interpolation, double threshold, double loss) => IsRejected(
        r => Answers.Snapshot(r, h => h with { Loss = loss }), "BadState", "loss",
        o => o with { Interpolation = interpolation, DivergenceThreshold = threshold });

    [Theory]
    [InlineData("constant", -1)]
    [InlineData("clock", double.NaN)]
    public async Task Any_loss_is_accepted_where_losses_do_not_count(string interpolation, double loss)
    {
        await using var scene = new HostileScene(
            new HostilePeer(async visit =>
            {
                await visit.Send(Answers.Snapshot(await visit.Request(), h => h with { Loss = loss }));
                await visit.UntilClosed();
            }),
            o => o with { Interpolation = interpolation });
        UpdateResult result = await scene.Step();
        Assert.Equal((UpdateOutcome.Averaged, loss), (result.Outcome, result.PeerLoss));
    }

    [Theory]
    [InlineData("request", "Protocol", "unexpected answer")]
    [InlineData("sender", "OtherNode")]
    [InlineData("cluster", "OtherCluster")]
    [InlineData("model", "OtherModel")]
    public Task Parameters_of_another_worker_cluster_or_model_are_rejected(string other, string kind, string? text = null) =>
        IsRejected(
            r => Answers.Snapshot(r, h => other switch
            {
                "request" => h with { Request = h.Request + 1 },
                "sender" => h with { Sender = MessageHeader.IdOf("somebody") },
                "cluster" => h with { Cluster = MessageHeader.IdOf("other") },
                _ => h with { Fingerprint = 1 },
            }),
            kind,
            text);

    [Theory]
    [InlineData(MessageType.Snapshot, 0, "")]
    [InlineData((MessageType)99, 0, "unexpected")]
    [InlineData(MessageType.Layout, 10, "unexpected")]
    [InlineData((MessageType)99, 10, "unexpected")]
    [InlineData(MessageType.Refusal, 5000, "where none belongs")]
    public Task An_answer_of_another_type_or_length_is_rejected(object type, int length, string text) =>
        IsRejected(r => Frames.Of(Frames.Reply(r, (MessageType)type, HostilePeer.Name), new byte[length]), "Protocol", text);

    [Fact]
    public Task Another_version_of_the_protocol_is_named() =>
        IsRejected(
            r => Frames.Changed(Answers.Good(r), bytes => bytes[4] = 1),
            "Protocol",
            "uses version 1 of the protocol, but this worker version 2");

    /// <summary>
    /// A peer that is busy, or that starts or ends, does not count as failed, however often it refuses.
    /// </summary>
    [Theory]
    [InlineData(RefusalReason.Busy, 0)]
    [InlineData(RefusalReason.NotReady, 1)]
    [InlineData(RefusalReason.Leaving, 1)]
    public async Task A_peer_that_is_busy_starting_or_leaving_has_not_failed(object reason, int lines)
    {
        await using var scene = new HostileScene(
            new HostilePeer(async visit =>
            {
                while (true)
                    await visit.Send(Refusal(await visit.Request(), (RefusalReason)reason));
            }));
        UpdateResult result = await scene.Step();
        Assert.Equal((UpdateOutcome.NoPeer, HostilePeer.Name, false), (result.Outcome, result.Peer, result.HasFailed));
        Assert.Equal(0, scene.Evil.Failures);
        await scene.Logs.Logged(40, lines);
        Assert.Equal(lines, scene.Logs.Of(40).Count(line => line.StartsWith("no exchange with", StringComparison.Ordinal)));
        Assert.Empty(scene.Logs.Of(10));
        await scene.GoesOn();
    }

    [Fact]
    public async Task After_a_peer_that_is_busy_another_one_is_asked()
    {
        var asked = new ConcurrentQueue<(string Peer, MessageType Type)>();
        await using HostilePeer other = Busy("other");
        await using var scene = new HostileScene(Busy(HostilePeer.Name), o => o with { Exchange = ExchangeKind.Swap });
        scene.Node.AddPeer(other.Node with { Name = "other" });

        Assert.Equal(0, (await scene.Step()).Factor);

        await Eventually.Is(() => asked.Count == 2, "both are asked");
        Assert.Equal([(HostilePeer.Name, MessageType.Offer), ("other", MessageType.Offer)], asked.Order());
        Assert.All(scene.Node.Peers, p => Assert.Equal((0L, 0L), (p.Failures, p.BadPayloads)));
        await Eventually.NothingIsLeased(scene.Node);

        HostilePeer Busy(string name) => new(async visit =>
        {
            while (true)
            {
                MessageHeader question = await visit.Request();
                asked.Enqueue((name, question.Type));
                await visit.Send(Frames.Reply(question, MessageType.Refusal, name) with { Reason = RefusalReason.Busy });
            }
        });
    }

    [Theory]
    [InlineData(RefusalReason.OtherCluster, "OtherCluster")]
    [InlineData(RefusalReason.OtherNode, "OtherNode")]
    [InlineData(RefusalReason.Unsupported, "Protocol")]
    public Task The_reason_of_a_refusal_is_logged(object reason, string kind) => IsRejected(r => Refusal(r, (RefusalReason)reason), kind);

    /// <summary>
    /// In the Python library dpwa, a peer with another model caused an exception in the training thread.
    /// </summary>
    [Fact]
    public Task The_first_tensor_that_differs_in_another_model_is_named() =>
        IsOtherModel(
            ParameterLayout.Flat(7).Encode(),
            $"tensor 0 is parameters float32[{HostileScene.Length}] here and parameters float32[7] there");

    [Fact]
    public Task Names_of_tensors_are_logged_without_their_control_characters() =>
        IsOtherModel(
            new ParameterLayout([new("\u001b[2J\nx", [1], ElementType.Float32, TensorRole.Parameter)]).Encode(), " [2J x float32[1] there");

    [Fact]
    public async Task A_peer_that_lies_about_its_model_is_rejected()
    {
        await IsOtherModel([1, 2, 3, 4, 5], "its layout cannot be read");
        await IsOtherModel(ParameterLayout.Flat(HostileScene.Length).Encode(), "the layouts agree but their fingerprints do not");
    }

    [Fact]
    public async Task Failures_that_alternate_are_one_line_each_in_the_log_until_a_success()
    {
        int turn = 1;
        await using var scene = new HostileScene(new HostilePeer(async visit =>
        {
            // A worker may ask more than once in a step, and once more after the last one.
            MessageHeader request = await visit.Request();
            await visit.Send(Volatile.Read(ref turn) switch
            {
                5 => Answers.Good(request),
                1 or 3 => Answers.Snapshot(request, h => h with { Cluster = 3 }),
                _ => Answers.Snapshot(request, h => h with { Clock = -1 }),
            });
        }));
        for (; turn <= 6; Interlocked.Increment(ref turn))
        {
            scene.EndBackOff();
            Assert.Equal(turn == 5 ? UpdateOutcome.Averaged : UpdateOutcome.Rejected, (await scene.Step()).Outcome);
        }

        // On a busy machine, a connection may fail too.
        await Eventually.Is(() => Lines("(BadState)") == 2, "the last failure is logged");
        Assert.True(Lines("(OtherCluster)") == 1, string.Join('\n', scene.Logs.Of(10)));
        Assert.Single(scene.Logs.Of(11));

        int Lines(string kind) => scene.Logs.Of(10).Count(line => line.Contains(kind, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Several_answers_to_one_request_end_the_connection_and_harm_nothing()
    {
        await using var scene = new HostileScene(new HostilePeer(async visit =>
        {
            MessageHeader request = await visit.Request();
            byte[] twice = [.. Answers.Good(request), .. Answers.Good(request)];
            await visit.Send(twice);
            await visit.UntilClosed();
        }));
        Assert.Equal(UpdateOutcome.Averaged, (await scene.Step()).Outcome);
        Assert.All(scene.Values, v => Assert.Equal(1.5f, v));
        await Eventually.Is(() => Inside.Open(scene.Node) == 0, "the connection is closed");
        await scene.Step();
        Assert.All(scene.Values, v => Assert.Equal(1.75f, v));
    }

    private static Task IsOtherModel(byte[] layout, string text) =>
        IsRejected(
            r => r.Type == MessageType.LayoutRequest
                ? Frames.Of(Frames.Reply(r, MessageType.Layout, HostilePeer.Name) with { Fingerprint = 5 }, layout)
                : Refusal(r with { Fingerprint = 5 }, RefusalReason.OtherModel),
            "OtherModel",
            text);

    private static byte[] Refusal(in MessageHeader request, RefusalReason reason) =>
        Frames.Of(Frames.Reply(request, MessageType.Refusal, HostilePeer.Name) with { Reason = reason });

    internal static async Task IsRejected(
        Func<MessageHeader, byte[]> answer, string kind, string? text = null, Func<DpwaOptions, DpwaOptions>? change = null)
    {
        await using var scene = new HostileScene(
            new HostilePeer(async visit =>
            {
                while (true)
                    await visit.Send(answer(await visit.Request()));
            }),
            change);
        await scene.IsRejected(UpdateOutcome.Rejected, kind, text);
    }
}

[Collection(AloneCollection.Name)]
public class LyingPeerMemoryTests
{
    /// <summary>The Python library dpwa let unauthenticated clients make it buffer 4 GiB.</summary>
    [Theory]
    [InlineData(1UL)]
    [InlineData(447UL)]
    [InlineData(449UL)]
    [InlineData(1UL << 32)]
    [InlineData(ulong.MaxValue)]
    public async Task A_length_that_is_not_the_models_takes_no_memory(ulong length)
    {
        long before = GC.GetTotalAllocatedBytes(precise: false);
        await LyingPeerTests.IsRejected(
            r => Frames.Changed(Answers.Good(r), bytes => BitConverter.TryWriteBytes(bytes.AsSpan(112), length)),
            "Protocol",
            "announced a body of");
        Assert.InRange(GC.GetTotalAllocatedBytes(precise: false) - before, 0, 1L << 30);
    }
}
