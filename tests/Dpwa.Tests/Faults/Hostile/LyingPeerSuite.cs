using System.Text;
using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>
/// Tests peers whose answers are invalid, incomplete or late, in the simulator. Each is rejected and logged once, the parameters stay as
/// they are, and the worker goes on with others.
/// </summary>
public abstract class LyingPeerSuite(string method)
{
    protected DpwaOptions Options { get; } = new() { Method = method };

    [Theory]
    [InlineData(80)]
    [InlineData(WireMessage.ModelSize + 17)]
    [InlineData(-1)]
    public void A_damaged_answer_is_rejected(int place) => IsRejected(r =>
    {
        byte[] answer = Answers.Good(r);
        answer[place < 0 ? answer.Length + place : place] ^= 1;
        return answer;
    }, FailureKind.Checksum);

    /// <summary>In the Python library dpwa, a NaN from one peer spread to all workers in one step.</summary>
    [Theory]
    [InlineData(float.NaN, 0)]
    [InlineData(float.PositiveInfinity, 50)]
    [InlineData(float.NegativeInfinity, Answers.Length - 1)]
    public void Parameters_that_are_not_finite_are_rejected(float value, int place) => IsRejected(r =>
    {
        float[] values = Answers.Values;
        values[place] = value;
        return Answers.Snapshot(r, h => h, Frames.Payload(values));
    }, FailureKind.NotFinite);

    [Theory]
    [InlineData(double.NaN)]
    [InlineData(double.PositiveInfinity)]
    [InlineData(-1)]
    public void An_impossible_clock_is_rejected(double clock) =>
        IsRejected(r => Answers.Snapshot(r, h => h with { Clock = clock }), FailureKind.BadState, "clock");

    [Theory]
    [InlineData("request", FailureKind.Protocol, "unexpected response")]
    [InlineData("sender", FailureKind.WrongWorker)]
    [InlineData("cluster", FailureKind.OtherCluster)]
    [InlineData("model", FailureKind.OtherModel)]
    public void Parameters_of_another_worker_cluster_or_model_are_rejected(string other, FailureKind kind, string text = "") =>
        IsRejected(
            r => Answers.Snapshot(r, h => other switch
            {
                "request" => h with { Request = h.Request + 1 },
                "sender" => h with { Sender = NameHash.Of("somebody") },
                "cluster" => h with { Cluster = NameHash.Of("other") },
                _ => h with { Fingerprint = 1 },
            }),
            kind,
            text);

    [Theory]
    [InlineData((MessageType)100, 0, "unexpected")]
    [InlineData(MessageType.Layout, 10, "unexpected")]
    [InlineData((MessageType)100, 10, "in a message that must not have one")]
    [InlineData(MessageType.Refusal, 5000, "in a message that must not have one")]
    public void An_answer_of_another_type_is_rejected(object type, int length, string text) =>
        IsRejected(r => Frames.Of(Frames.Reply(r, (MessageType)type, HostilePeer.Name), new byte[length]), FailureKind.Protocol, text);

    /// <summary>The Python library dpwa let unauthenticated clients make it buffer 4 GiB.</summary>
    [Theory]
    [InlineData(1UL)]
    [InlineData(447UL)]
    [InlineData(449UL)]
    [InlineData(1UL << 32)]
    [InlineData(ulong.MaxValue)]
    public void A_wrong_payload_length_allocates_no_memory(ulong length)
    {
        long before = GC.GetAllocatedBytesForCurrentThread();
        IsRejected(r => Answers.Snapshot(r, h => h with { BodyLength = length }), FailureKind.Protocol, " a body of ");
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 1L << 26);
    }

    /// <summary>The first ledger shows that the others fail only because of their fault.</summary>
    [Theory]
    [InlineData("none", FailureKind.None, "")]
    [InlineData("damaged", FailureKind.Checksum, "corrupted in transit")]
    [InlineData("too long", FailureKind.Protocol, "which is invalid")]
    [InlineData("cut", FailureKind.Protocol, "sent an invalid")]
    [InlineData("with a later field", FailureKind.None, "")]
    [InlineData("too many counters", FailureKind.Protocol, "sent an invalid")]
    [InlineData("a cursor beyond its stripe", FailureKind.Protocol, "sent an invalid")]
    [InlineData("a gap beyond its cursor", FailureKind.Protocol, "sent an invalid")]
    public void A_model_counts_only_with_a_valid_ledger(string fault, FailureKind kind, string text)
    {
        byte[] good = FrameBytes.Fields("offer")[WireMessage.InfoSize..].ToArray();
        byte[] ledger = fault switch
        {
            "too long" => new byte[Envelope.MaxContent],
            "cut" => good[..^1],
            "with a later field" => [.. good, 0],
            "too many counters" => [33, .. new byte[34]],
            "a cursor beyond its stripe" => [.. good[..^31], 0xFF, 0x7F, .. good[^30..]],
            "a gap beyond its cursor" => [.. good[..^9], 101, .. good[^8..]],
            _ => good,
        };
        using var scene = new LyingPeerFixture(Options, Always(request =>
        {
            byte[] answer = Answers.Snapshot(request, header => header with { Rest = ledger });
            answer[WireMessage.ModelSize] ^= (byte)(fault == "damaged" ? 1 : 0);
            return answer;
        }));
        if (kind == FailureKind.None)
            Assert.Equal(UpdateOutcome.Averaged, scene.Step().Outcome);
        else
            scene.Fails(UpdateOutcome.Rejected, kind, text);
        Assert.Equal(kind == FailureKind.None ? 200 : 0, Inside.PartsOf(scene.Worker).Ledgers.LiveLedger(new()).Samples);
    }

    [Fact]
    public void Another_version_of_the_protocol_is_reported() => IsRejected(
        r => Frames.Changed(Answers.Good(r), bytes => bytes[4] = 1),
        FailureKind.Protocol,
        $"uses protocol version 1, but this machine uses version {Envelope.CurrentVersion}");

    [Fact]
    public void A_web_server_is_not_taken_for_a_worker() => IsRejected(
        _ => Encoding.ASCII.GetBytes("HTTP/1.1 400 Bad Request\r\n\r\n".PadRight(Envelope.Size)), FailureKind.Protocol,
            "does not speak the Dpwa protocol");

    /// <summary>
    /// A peer that is busy, or that starts or ends, does not count as failed, however often it refuses.
    /// </summary>
    [Theory]
    [InlineData(RefusalReason.Busy, 0)]
    [InlineData(RefusalReason.NotReady, 1)]
    [InlineData(RefusalReason.Leaving, 1)]
    public void A_peer_that_is_busy_starting_or_leaving_has_not_failed(object reason, int lines)
    {
        using var scene = new LyingPeerFixture(Options, Always(r => Refusal(r, (RefusalReason)reason)));
        UpdateResult result = scene.Step();
        Assert.Equal((UpdateOutcome.NoPeer, HostilePeer.Name, false), (result.Outcome, result.Peer, result.HasFailed));
        Assert.Equal(0, scene.Evil.Failures);
        Assert.Equal(lines, scene.Logs.Of(nameof(LogMessages.PeerNotAvailable)).Length);
        Assert.Empty(scene.Logs.Of(nameof(LogMessages.PeerFailed)));
        scene.GoesOn();
    }

    [Fact]
    public void After_a_peer_that_is_busy_another_one_is_contacted()
    {
        List<string> asked = [];
        using var scene = new LyingPeerFixture(Options, Busy(HostilePeer.Name));
        scene.AddPeer(Busy("good"));

        Assert.Equal(0, scene.Step().Factor);
        scene.Run(TimeSpan.FromSeconds(1));

        Assert.Equal([HostilePeer.Name, "good"], asked.Order(StringComparer.Ordinal));
        Assert.All(scene.Worker.Peers, p => Assert.Equal((0L, 0L), (p.Failures, p.BadPayloads)));
        Assert.False(Inside.HoldsLeases(scene.Worker));

        Func<ScriptedConnection, Task> Busy(string name) => Always(request =>
        {
            asked.Add(name);
            return Frames.Of(Frames.Reply(request, MessageType.Refusal, name) with { Reason = RefusalReason.Busy });
        });
    }

    [Theory]
    [InlineData(RefusalReason.OtherCluster, FailureKind.OtherCluster)]
    [InlineData(RefusalReason.WrongWorker, FailureKind.WrongWorker)]
    [InlineData(RefusalReason.Unsupported, FailureKind.Protocol)]
    public void The_reason_of_a_refusal_is_logged(object reason, FailureKind kind) =>
        IsRejected(r => Refusal(r, (RefusalReason)reason), kind);

    /// <summary>
    /// In the Python library dpwa, a peer with another model caused an exception in the training thread.
    /// </summary>
    [Fact]
    public void The_first_tensor_that_differs_in_another_model_is_reported() =>
        IsOtherModel(
            ParameterLayout.Flat(7).Encode(),
            $"tensor 0 is parameters float32[{Answers.Length}] here and parameters float32[7] there");

    [Fact]
    public void Names_of_tensors_are_logged_without_their_control_characters() =>
        IsOtherModel(
            new ParameterLayout([new("\u001b[2J\nx", [1], ElementType.Float32, TensorRole.Parameter)]).Encode(), " [2J x float32[1] there");

    [Fact]
    public void A_peer_that_lies_about_its_model_is_rejected()
    {
        IsOtherModel([1, 2, 3, 4, 5], "tensor 0 is parameters float32");
        IsOtherModel(ParameterLayout.Flat(Answers.Length).Encode(), "the tensors match, but the fingerprints differ");
    }

    [Fact]
    public void Failures_that_alternate_are_one_line_each_in_the_log_until_a_success()
    {
        int turn = 1;
        using var scene = new LyingPeerFixture(Options, Always(request => turn switch
        {
            5 => Answers.Good(request),
            1 or 3 => Answers.Snapshot(request, h => h with { Cluster = 3 }),
            _ => Answers.Snapshot(request, h => h with { Clock = -1 }),
        }));
        for (; turn <= 6; turn++)
        {
            scene.EndBackOff();
            Assert.Equal(turn == 5 ? UpdateOutcome.Averaged : UpdateOutcome.Rejected, scene.Step().Outcome);
        }

        Assert.Equal(
            [FailureKind.OtherCluster, FailureKind.BadState, FailureKind.BadState],
            scene.Logs.Of(nameof(LogMessages.PeerFailed)).Select(line => Enum.Parse<FailureKind>(line["Kind"])));
        Assert.Single(scene.Logs.Of(nameof(LogMessages.PeerRecovered)));
    }

    [Fact]
    public void Several_answers_to_one_request_end_the_connection_and_harm_nothing()
    {
        using var scene = new LyingPeerFixture(Options, async peer =>
        {
            byte[] answer = [];
            await peer.Answer(request => answer = Answers.Good(request));
            peer.Send(answer);
            await peer.UntilClosed();
        });
        Assert.Equal(UpdateOutcome.Averaged, scene.Step().Outcome);
        scene.Run(TimeSpan.FromMilliseconds(10));
        Assert.Equal(0, Inside.Open(scene.Worker));
        scene.Step();
        Assert.All(scene.Values, v => Assert.Equal(1.75f, v));
    }

    /// <summary>In the Python library dpwa, half a message blocked everyone.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(WireMessage.ModelSize)]
    [InlineData(200)]
    [InlineData(-1)]
    public void A_peer_that_closes_in_the_middle_of_its_answer_is_rejected(int length)
    {
        using var scene = new LyingPeerFixture(Options, async peer => peer.Send(Answers.Part(await peer.Header(), length)));
        scene.Fails(UpdateOutcome.Rejected, FailureKind.Broken, "in the middle of an exchange");
    }

    [Theory]
    [InlineData(0, "did not respond within 1 s")]
    [InlineData(1, "did not finish the transfer")]
    [InlineData(WireMessage.ModelSize, "did not finish the transfer")]
    [InlineData(200, "did not finish the transfer")]
    [InlineData(-1, "did not finish the transfer")]
    public void A_peer_that_stalls_costs_one_timeout(int length, string text) => TimesOut(text, async peer =>
    {
        peer.Send(Answers.Part(await peer.Header(), length));
        await peer.UntilClosed();
    });

    [Fact]
    public void A_peer_that_sends_one_byte_at_a_time_costs_one_timeout() => TimesOut("did not finish the transfer", async peer =>
    {
        foreach (byte value in Answers.Good(await peer.Header()))
        {
            peer.Send([value]);
            await peer.Pause(TimeSpan.FromMilliseconds(20));
        }
    });

    /// <summary>The Python library dpwa removed a peer if a header arrived in two parts.</summary>
    [Theory]
    [InlineData(50)]
    [InlineData(WireMessage.ModelSize)]
    [InlineData(WireMessage.ModelSize + 13)]
    public void An_answer_in_two_parts_is_averaged(int first)
    {
        using var scene = new LyingPeerFixture(Options, async peer =>
        {
            byte[] answer = Answers.Good(await peer.Header());
            peer.Send(answer.AsSpan(0, first));
            await peer.Pause(TimeSpan.FromMilliseconds(50));
            peer.Send(answer.AsSpan(first));
            await peer.Confirm(answer);
        });
        Assert.Equal(UpdateOutcome.Averaged, scene.Step().Outcome);
        Assert.All(scene.Values, v => Assert.Equal(1.5f, v));
    }

    /// <summary>A connection that broke while idle does not mean that the peer has failed, so the worker retries on a new one.</summary>
    [Fact]
    public void An_idle_connection_that_has_died_is_replaced_within_the_exchange()
    {
        using var scene = new LyingPeerFixture(Options, async peer =>
        {
            await peer.Answer(request => Answers.Good(request));
            await peer.Header();
        });
        for (int step = 0; step < 3; step++)
        {
            Assert.Equal(UpdateOutcome.Averaged, scene.Step().Outcome);
            Assert.Equal(0, scene.Evil.Failures);
        }
    }

    /// <summary>Returns a script that answers all requests in the same way.</summary>
    private protected static Func<ScriptedConnection, Task> Always(Func<WireMessage, byte[]> answer) => async peer =>
    {
        while (true)
            await peer.Answer(answer);
    };

    private protected void IsRejected(Func<WireMessage, byte[]> answer, FailureKind kind, string text = "", DpwaOptions? options = null)
    {
        using var scene = new LyingPeerFixture(options ?? Options, Always(answer));
        scene.Fails(UpdateOutcome.Rejected, kind, text);
    }

    private protected void TimesOut(string text, Func<ScriptedConnection, Task> script)
    {
        using var scene = new LyingPeerFixture(Options, script);
        Assert.Equal(1, scene.Fails(UpdateOutcome.TimedOut, FailureKind.TimedOut, text).TotalSeconds, 0.05);
    }

    private void IsOtherModel(byte[] layout, string text) =>
        IsRejected(
            r => r.Type == MessageType.LayoutRequest
                ? Frames.Of(Frames.Reply(r, MessageType.Layout, HostilePeer.Name) with { Fingerprint = 5 }, layout)
                : Refusal(r with { Fingerprint = 5 }, RefusalReason.OtherModel),
            FailureKind.OtherModel,
            text);

    private static byte[] Refusal(in WireMessage request, RefusalReason reason) =>
        Frames.Of(Frames.Reply(request, MessageType.Refusal, HostilePeer.Name) with { Reason = reason });
}
