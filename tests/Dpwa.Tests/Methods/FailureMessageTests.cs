using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Methods;

/// <summary>
/// Tests that the reason of a failed step names the peer, the problem and a remedy. A scripted peer causes each kind of
/// failure.
/// </summary>
public class FailureMessageTests
{
    private const string Peer = "w2 at virtual";

    /// <summary>The answer of the peer for each kind of failure, and how the reason must describe the problem and the remedy.</summary>
    private static readonly Dictionary<FailureKind, (Func<WireMessage, byte[]> Answer, string What, string Do)> Scenarios = new()
    {
        [FailureKind.Closed] = (_ => [], "the connection", "check its log"),
        [FailureKind.Broken] = (request => Snapshot(request)[..^8], "in the middle of an exchange", "check its log and the network"),
        [FailureKind.TimedOut] = (_ => [], "did not respond", "whether the peer hangs"),
        [FailureKind.Protocol] = (
            _ => [.. Enumerable.Repeat((byte)'H', Envelope.Size)], "does not speak the Dpwa protocol", "same version of Dpwa"),
        [FailureKind.Checksum] = (request => [.. Snapshot(request)[..^8], .. new byte[8]], "corrupted in transit", "test the memory"),
        [FailureKind.NotFinite] = (request => Snapshot(request, float.NaN), "a NaN or an infinity", "lower its learning rate"),
        [FailureKind.BadState] = (request => Snapshot(request, clock: -1), "reported the clock -1", "Check its loss"),
        [FailureKind.OtherCluster] = (Refusal(RefusalReason.OtherCluster), "belongs to a different cluster", "the same 'cluster'"),
        [FailureKind.NotAPeer] = (Refusal(RefusalReason.NotAPeer), "does not list this worker as a peer", "under 'workers'"),
        [FailureKind.WrongWorker] = (
            Refusal(RefusalReason.WrongWorker), "a different worker is listening at the address of", "same configuration for all workers"),
        [FailureKind.OtherRun] = (Refusal(RefusalReason.OtherRun), "has resumed a different run", "Load checkpoints from the same run"),
        [FailureKind.NotReady] = (Refusal(RefusalReason.NotReady), "has not shared any parameters yet", "has taken its first step"),
        [FailureKind.Busy] = (Refusal(RefusalReason.Busy), "is busy", "is busy with another exchange"),
        [FailureKind.Leaving] = (Refusal(RefusalReason.Leaving), "is shutting down", "restart it"),
        [FailureKind.NotAuthenticated] = (
            Refusal(RefusalReason.NotAuthenticated, IdentityFault.Expired), "has expired", "Renew it"),
    };

    /// <summary>
    /// The kinds that no single answer can cause, <see cref="FailureKind.NothingNewer"/>, which concerns all peers together, and
    /// <see cref="FailureKind.Refused"/>, which only a relay sends.
    /// </summary>
    private static readonly FailureKind[] OnTheirOwn =
    [
        FailureKind.None, FailureKind.Unreachable, FailureKind.ConnectTimedOut, FailureKind.NotShared, FailureKind.OtherModel,
        FailureKind.NothingNewer, FailureKind.NoRoute, FailureKind.OtherMethod, FailureKind.Refused,
    ];

    public static TheoryData<FailureKind> Kinds => [.. Enum.GetValues<FailureKind>().Except(OnTheirOwn)];

    [Theory]
    [MemberData(nameof(Kinds))]
    public void Every_failure_message_gives_a_cause_and_a_fix(FailureKind kind)
    {
        Assert.True(Scenarios.ContainsKey(kind), $"{kind} is new: say what to do about it, and bring it about here");
        (Func<WireMessage, byte[]> answer, string what, string toDo) = Scenarios[kind];

        // Only with a pull are the parameters a part of the first answer.
        bool hasPayload = kind is FailureKind.Broken or FailureKind.Checksum or FailureKind.NotFinite or FailureKind.BadState;
        UpdateResult result = StepWith(answer, hasPayload ? "dpwa" : "ad-psgd", closes: kind is FailureKind.Closed or FailureKind.Broken);

        Says(result, new Failure(kind, "").Outcome, Peer, what, toDo);
    }

    [Fact]
    public void An_unreachable_peer_is_explained()
    {
        using var mesh = new VirtualMesh(2);
        DpwaConnection worker = mesh.Connect(0);
        worker.UpdateSend([1], 1);
        mesh.RunUntil(() => Inside.IsIdle(worker));
        Says(worker.UpdateWait([1], 1), UpdateOutcome.NoPeer, Peer, "cannot be reached", "Check that the peer is running");

        // No peer is available now, and the reason still names the peer and its problem.
        Says(mesh.Step(0, [1]), UpdateOutcome.NoPeer, Peer, "no peer is available", "Check that the peer is running");
    }

    [Fact]
    public void A_model_mismatch_is_explained()
    {
        using var mesh = VirtualMesh.Published([[1], [1, 2]]);
        Says(mesh.Step(0, [1]), UpdateOutcome.Rejected, Peer, "runs another model: tensor", "Use the same model");
    }

    [Fact]
    public async Task Required_but_unavailable_shared_memory_is_explained()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Shared memory is Linux's.");
        await using var sharing = Mesh.Start(1, Mesh.Options with { Transport = TransportChoice.SharedMemory });
        WorkerAddress peer = new("w2", "127.0.0.1", 0);
        await using var other = new DpwaConnection("w2", Mesh.Options with { Workers = [peer] });
        other.UpdateSend([1], 1);
        other.AddPeer(new("w1", "127.0.0.1", Pair.PortOf(sharing.Workers[0].ListenEndPoint)));
        sharing.Workers[0].AddPeer(peer with { Port = Pair.PortOf(other.ListenEndPoint) });
        Says(sharing.Step(0, [1]), UpdateOutcome.Rejected, "w2 at 127.0.0.1", "shared memory", "'transport: auto'");
    }

    [Fact]
    public void A_configuration_without_peers_is_explained()
    {
        using var mesh = VirtualMesh.Start(1, GossipMethods.Options("ad-psgd"));
        Says(
            mesh.Step(0, [1]),
            UpdateOutcome.NoPeer,
            "this worker has no peers",
            "it is the only one in its configuration",
            "Add others under 'workers'");
    }

    [Fact]
    public void An_invalid_mixing_factor_is_explained()
    {
        using var mesh = VirtualMesh.Published([[1], [2]], new() { Method = "dpwa", Rule = new FactorRule(_ => 2) });
        Says(mesh.Step(0, [1]), UpdateOutcome.Rejected, "w2", "the rule FactorRule returned 2", "must be between 0 and 1");
    }

    [Fact]
    public void A_rule_that_chooses_no_peer_is_not_a_failure()
    {
        using var mesh = VirtualMesh.Start(2, new() { Rule = new ChoosingRule(() => null) });
        Assert.Equal(UpdateOutcome.Skipped, mesh.Step(0, [1]).Outcome);
    }

    [Fact]
    public void A_rule_that_fails_is_logged_once()
    {
        using var logs = new RecordingLogs();
        using var mesh = VirtualMesh.Start(2, new() { Rule = new ChoosingRule(() => "w7"), LoggerFactory = logs });
        for (int step = 0; step < 2; step++)
            Says(
                mesh.Step(0, [1]),
                UpdateOutcome.NoPeer,
                "the rule ChoosingRule failed",
                "it chose 'w7', which is not a worker",
                "until it is fixed");
        Assert.Contains("'w7'", Assert.Single(logs.Of(nameof(LogMessages.FactorFailed)))["Text"], StringComparison.Ordinal);
    }

    /// <summary>Every refusal reason must have a kind of failure with the same name, which is tested here.</summary>
    [Theory]
    [MemberData(nameof(Refusals))]
    public void Every_refusal_maps_to_a_distinct_failure_kind(object reason) =>
        Assert.True(
            Enum.TryParse(reason.ToString(), out FailureKind kind) && (Scenarios.ContainsKey(kind) || OnTheirOwn.Contains(kind)),
            $"{reason} is new: give it a kind of failure, and bring it about here");

    public static TheoryData<object> Refusals =>
        [.. Enum.GetValues<RefusalReason>().Except([RefusalReason.None, .. InOtherTests, .. OfPolicies.Keys])];

    private static RefusalReason[] InOtherTests => [RefusalReason.Unsupported, RefusalReason.OtherTerms, RefusalReason.OtherExperiment];

    /// <summary>The refusals that are no failures, with what they say.</summary>
    private static Dictionary<RefusalReason, string> OfPolicies => new()
    {
        [RefusalReason.Isolated] = "only one of the two workers has loaded weights",
    };

    [Fact]
    public void A_refusal_by_a_policy_is_not_a_failure() => Assert.All(OfPolicies, refusal =>
    {
        UpdateResult result = StepWith(Refusal(refusal.Key));
        Assert.Equal(UpdateOutcome.NoPeer, result.Outcome);
        Assert.Contains(refusal.Value, result.Reason, StringComparison.Ordinal);
    });

    [Fact]
    public void An_unsupported_exchange_type_is_explained() => Says(
        StepWith(Refusal(RefusalReason.Unsupported)),
        UpdateOutcome.Rejected,
        Peer,
        "does not support this kind of exchange",
        "same version of Dpwa");

    /// <summary>
    /// An unreachable peer is logged once when it fails and once when it recovers, however its failures change.
    /// </summary>
    [Fact]
    public void An_unreachable_peer_is_logged_once_and_a_different_failure_is_logged_again()
    {
        var peer = new PeerRecord(1);
        peer.MessageReceived(TimeSpan.Zero, incarnation: 1);
        bool Fails(FailureKind kind) => peer.Failed(TimeSpan.Zero, new Failure(kind, "w2 failed"), TimeSpan.Zero, jitter: 0.5);
        Assert.Equal(
            [true, false, false, false],
            new[] { FailureKind.Closed, FailureKind.Unreachable, FailureKind.ConnectTimedOut, FailureKind.Broken }.Select(Fails));
        Assert.Equal([true, false, false], new[] { FailureKind.OtherModel, FailureKind.OtherModel, FailureKind.Closed }.Select(Fails));
        peer.Succeeded(TimeSpan.Zero);
        Assert.True(Fails(FailureKind.Unreachable));
    }

    private static void Says(in UpdateResult result, UpdateOutcome outcome, string who, string what, string toDo)
    {
        Assert.True(outcome == result.Outcome, $"{result.Outcome}: {result.Reason}");
        Assert.Contains(who, result.Reason, StringComparison.Ordinal);
        Assert.Contains(what, result.Reason, StringComparison.Ordinal);
        Assert.Contains(toDo, result.Reason, StringComparison.Ordinal);
        Assert.DoesNotContain("\n", result.Reason, StringComparison.Ordinal);
    }

    /// <summary>Runs a step until its exchange with a scripted peer has ended.</summary>
    private static UpdateResult StepWith(Func<WireMessage, byte[]> answer, string method = "ad-psgd", bool closes = false)
    {
        using var mesh = VirtualMesh.Start(2, new() { Method = method });
        mesh.Cluster.Host(1)!.Accept = AnswerAsync;

        // Otherwise, the real worker behind the script would connect for its heartbeats.
        mesh.Workers[1].RemovePeer("w1");
        mesh.Workers[0].UpdateSend([1], 1);
        mesh.RunUntil(() => Inside.IsIdle(mesh.Workers[0]));
        return mesh.Workers[0].UpdateWait([1], 1);

        async ValueTask AnswerAsync(IDuplex connection)
        {
            WireMessage request = await Frames.ReadAsync(connection);
            if (request.Type == MessageType.Heartbeat)
                return;
            connection.Post(answer(request));
            if (closes)
                connection.Dispose();
        }
    }

    private static byte[] Snapshot(WireMessage request, float value = 2, double clock = 1) =>
        Frames.Of(Frames.Reply(request, MessageType.Snapshot, "w2") with { Clock = clock }, Frames.Payload(value));

    private static Func<WireMessage, byte[]> Refusal(RefusalReason reason, IdentityFault fault = default) =>
        request => Frames.Of(Frames.Reply(request, MessageType.Refusal, "w2") with { Reason = reason, Fault = fault });
}
