using Dpwa.Protocol;
using Dpwa.Tests.Hostile;
using Dpwa.Tests.Support;
using Answers = Dpwa.Tests.Hostile.Answers;

namespace Dpwa.Tests.Exchange;

/// <summary>
/// Tests that the reason of a failed step names the peer, the problem and a remedy. A scripted peer causes each kind of
/// failure.
/// </summary>
public class SentenceTests
{
    private const int Limit = 60_000;

    /// <summary>
    /// The script of the peer for each kind of failure, and how the reason must describe the problem and the remedy.
    /// </summary>
    private static readonly Dictionary<FailureKind, (Func<Visit, Task> Script, string What, string Do)> Scenarios = new()
    {
        [FailureKind.Closed] = (_ => Task.CompletedTask, "the connection", "see its log"),
        [FailureKind.Broken] = (
            async visit =>
            {
                await visit.Send(Answers.Part(await visit.Request(), -8));
            },
            "in the middle of an exchange",
            "see its log and check the network"),
        [FailureKind.TimedOut] = (visit => visit.Stall(), "did not answer", "raise 'timeout_ms'"),
        [FailureKind.Protocol] = (
            visit => visit.Send(Enumerable.Repeat((byte)'H', MessageHeader.Size).ToArray()),
            "uses another protocol",
            "same version of Dpwa"),
        [FailureKind.Checksum] = (
            Answer(request =>
            {
                byte[] answer = Answers.Good(request);
                answer[^1] ^= 1;
                return answer;
            }),
            "damaged in transit",
            "test the memory"),
        [FailureKind.NotFinite] = (
            Answer(request => Answers.Snapshot(request, h => h, Frames.Payload([.. Answers.Values[1..], float.NaN]))),
            "a NaN or an infinity",
            "lower its learning rate"),
        [FailureKind.BadState] = (
            Answer(request => Answers.Snapshot(request, h => h with { Clock = -1 })), "has the clock -1", "check its loss"),
        [FailureKind.OtherModel] = (
            async visit =>
            {
                await Refuse(visit, RefusalReason.OtherModel, h => h with { Fingerprint = 5 });
                await visit.Send(
                    Frames.Of(Frames.Reply(await visit.Request(), MessageType.Layout, HostilePeer.Name), ParameterLayout.Flat(7).Encode()));
            },
            "runs another model: tensor",
            "build the same model"),
        [FailureKind.OtherCluster] = (
            visit => Refuse(visit, RefusalReason.OtherCluster), "belongs to another cluster", "the same 'cluster'"),
        [FailureKind.OtherNode] = (
            visit => Refuse(visit, RefusalReason.OtherNode),
            "another worker answers at the address of",
            "same configuration for all workers"),
        [FailureKind.NotReady] = (visit => Refuse(visit, RefusalReason.NotReady), "has published nothing yet", "with its first UpdateSend"),
        [FailureKind.Busy] = (visit => Refuse(visit, RefusalReason.Busy), "is busy", "is exchanging at this moment"),
        [FailureKind.Leaving] = (visit => Refuse(visit, RefusalReason.Leaving), "is shutting down", "restart it"),
        [FailureKind.NotAuthenticated] = (
            visit => Refuse(visit, RefusalReason.NotAuthenticated, h => h with { Flags = (uint)IdentityFault.Expired }),
            "has expired",
            "'dpwa cert --renew'"),
    };

    /// <summary>
    /// The kinds that no script on a TCP connection can cause, and <see cref="FailureKind.NothingNewer"/>, which
    /// concerns all peers together.
    /// </summary>
    private static readonly FailureKind[] OnTheirOwn =
    [FailureKind.None, FailureKind.Unreachable, FailureKind.ConnectTimedOut, FailureKind.NotShared, FailureKind.NothingNewer];

    public static TheoryData<FailureKind> Kinds => [.. Enum.GetValues<FailureKind>().Except(OnTheirOwn)];

    [Theory(Timeout = Limit)]
    [MemberData(nameof(Kinds))]
    public async Task Every_kind_of_failure(FailureKind kind)
    {
        (Func<Visit, Task> Script, string What, string Do) scenario = Scenarios.GetValueOrDefault(kind);
        Assert.True(scenario != default, $"{kind} is new: say what to do about it, and bring it about here");
        await using var scene = new HostileScene(
            new HostilePeer(async visit =>
            {
                await scenario.Script(visit);
                if (kind is not (FailureKind.Closed or FailureKind.Broken))
                    await visit.UntilClosed();
            }),
            o => kind == FailureKind.TimedOut ? HostileScene.Impatient(o) : o);
        UpdateResult result = await scene.Step();
        Says(result, new Failure(kind, "").Outcome, $"{HostilePeer.Name} at 127.0.0.1", scenario.What, scenario.Do);
    }

    [Fact(Timeout = Limit)]
    public async Task A_peer_that_is_not_there()
    {
        using var closed = new ClosedPort();
        await using var scene = new HostileScene(evil: null);
        scene.Node.AddPeer(new DpwaNode(HostilePeer.Name, "127.0.0.1", closed.Number));
        Says(await scene.Step(), UpdateOutcome.NoPeer, $"{HostilePeer.Name} at 127.0.0.1", "cannot be reached", "check that it is running");

        // No peer is available now, and the reason still names the peer and its problem.
        UpdateResult again = await scene.Step();
        Says(again, UpdateOutcome.NoPeer, $"{HostilePeer.Name} at 127.0.0.1", "no peer is available", "check that it is running");
    }

    [Fact(Timeout = Limit)]
    public async Task No_shared_memory_where_nothing_else_may_be_used()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Shared memory is Linux's.");
        await using var scene = new HostileScene(new HostilePeer(async visit =>
        {
            await Refuse(visit, RefusalReason.NotShared);
            await visit.UntilClosed();
        }), o => o with { Transport = TransportChoice.SharedMemory });
        Says(
            await scene.Step(),
            UpdateOutcome.Rejected,
            $"{HostilePeer.Name} at 127.0.0.1",
            "shared memory",
            "'transport: auto'");
    }

    [Fact(Timeout = Limit)]
    public async Task Nobody_else_in_the_configuration()
    {
        await using var scene = new HostileScene(evil: null);
        Says(
            await scene.Step(),
            UpdateOutcome.NoPeer,
            "there are no peers",
            "this worker is the only one in its configuration",
            "add others under 'nodes'");
    }

    [Fact(Timeout = Limit)]
    public async Task A_rule_that_gives_no_factor()
    {
        await using var scene = new HostileScene(new HostilePeer(Answer(request => Answers.Good(request))), o =>
            o with { Rule = new FactorRule(_ => 2) });
        Says(await scene.Step(), UpdateOutcome.Rejected, HostilePeer.Name, "the rule FactorRule returned 2", "must be between 0 and 1");
    }

    [Fact(Timeout = Limit)]
    public async Task A_rule_that_chooses_no_peer_is_no_failure()
    {
        await using var scene = new HostileScene(new HostilePeer(Answer(request => Answers.Good(request))), o =>
            o with { Rule = new ChoosingRule(() => null) });
        Assert.Equal(UpdateOutcome.Skipped, (await scene.Step()).Outcome);
    }

    [Fact(Timeout = Limit)]
    public async Task A_rule_that_fails_is_logged_once()
    {
        using var logs = new RecordingLogs();
        await using var scene = new HostileScene(new HostilePeer(Answer(request => Answers.Good(request))), o =>
            o with { Rule = new ChoosingRule(() => "w7"), LoggerFactory = logs });
        for (int step = 0; step < 2; step++)
            Says(
                await scene.Step(),
                UpdateOutcome.NoPeer,
                "the rule ChoosingRule failed",
                "it chose 'w7', which is not a worker",
                "until it is fixed");
        Assert.Contains("it chose 'w7'", Assert.Single(logs.Of(14)), StringComparison.Ordinal);
    }

    /// <summary>Every refusal reason must have a kind of failure with the same name, which is tested here.</summary>
    [Theory]
    [MemberData(nameof(Refusals))]
    public void Every_refusal_has_a_kind_of_its_own(object reason) =>
        Assert.True(
            Enum.TryParse(reason.ToString(), out FailureKind kind) && (Scenarios.ContainsKey(kind) || OnTheirOwn.Contains(kind)),
            $"{reason} is new: give it a kind of failure, and bring it about here");

    public static TheoryData<object> Refusals =>
        [.. Enum.GetValues<RefusalReason>().Except([RefusalReason.None, RefusalReason.Unsupported])];

    [Fact(Timeout = Limit)]
    public async Task A_refusal_of_what_the_peer_does_not_know()
    {
        await using var scene = new HostileScene(new HostilePeer(visit => Refuse(visit, RefusalReason.Unsupported)));
        Says(
            await scene.Step(),
            UpdateOutcome.Rejected,
            $"{HostilePeer.Name} at 127.0.0.1",
            "does not support this exchange",
            "same version of Dpwa");
    }

    /// <summary>
    /// An unreachable peer is logged once when it fails and once when it recovers, however its failures change.
    /// </summary>
    [Fact]
    public void A_peer_that_is_gone_is_news_once_and_what_is_wrong_with_it_when_it_is_back_is_news_too()
    {
        var peer = new Dpwa.Peers.PeerRecord(1);
        var random = new Random(1);
        bool Fails(FailureKind kind) => peer.Failed(TimeSpan.Zero, new Failure(kind, "w2 failed"), TimeSpan.Zero, random);
        Assert.Equal(
            [true, false, false, false],
            new[] { FailureKind.Closed, FailureKind.Unreachable, FailureKind.ConnectTimedOut, FailureKind.Broken }.Select(Fails));
        Assert.Equal([true, false, false], new[] { FailureKind.OtherModel, FailureKind.OtherModel, FailureKind.Closed }.Select(Fails));
        Assert.True(peer.Succeeded(TimeSpan.Zero));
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

    private static Func<Visit, Task> Answer(Func<MessageHeader, byte[]> answer) =>
        async visit => await visit.Send(answer(await visit.Request()));

    private static async Task Refuse(Visit visit, RefusalReason reason, Func<MessageHeader, MessageHeader>? change = null)
    {
        MessageHeader refusal = Frames.Reply(await visit.Request(), MessageType.Refusal, HostilePeer.Name) with { Reason = reason };
        await visit.Send(Frames.Of(change?.Invoke(refusal) ?? refusal));
    }
}
