using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.StateTransfer;

namespace Dpwa.Tests.Join;

/// <summary>Tests the decisions of a join without a network.</summary>
/// <remarks>
/// The worker and each source are a few words. A number is the steps of a model, and the name of a <see cref="FailureKind"/> is a failed
/// attempt. The timeout is 10 s, and the outage timeout 300 s.
/// </remarks>
public class JoinRulesTests
{
    [Theory]
    [InlineData("0", "", 0, "keep")]
    [InlineData("0", "peer 10", 0, "keep")]
    [InlineData("0", "peer 11", 0, "copy 0")]
    [InlineData("0", "peer 100, peer 300, peer 200", 0, "copy 1")]
    [InlineData("0", "peer 64 updates", 0, "keep")]
    [InlineData("0", "peer 65 updates", 0, "copy 0")]
    [InlineData("500", "peer 564", 0, "keep")]
    [InlineData("500", "peer 565", 0, "copy 0")]
    [InlineData("0 insists", "peer 1", 0, "copy 0")]
    [InlineData("500 insists", "peer 400", 0, "keep")]

    // Peers that fail.
    [InlineData("0", "peer Broken, peer 100", 0, "copy 1")]
    [InlineData("0", "peer Broken", 0, "keep")]
    [InlineData("0", "peer Busy Busy Busy Busy", 9, "ask 0")]
    [InlineData("0", "peer Busy", 10, "give up on Peer")]
    [InlineData("0 insists", "peer Broken Broken", 0, "ask 0")]
    [InlineData("0 insists", "peer Broken Broken Broken", 0, "keep")]
    [InlineData("0 insists", "peer NotReady", 0, "keep")]

    // The saver of the last run.
    [InlineData("500", "saver, peer 900", 0, "ask 0")]
    [InlineData("500", "saver 400, peer 900", 0, "copy 0")]
    [InlineData("0", "saver 400 same, peer 5", 0, "skip the saver")]
    [InlineData("500", "saver Busy", 599, "ask 0")]
    [InlineData("500", "saver Busy", 600, "give up on Saver")]
    [InlineData("500 unheard", "saver Unreachable", 0, "give up on Saver")]
    [InlineData("500", "saver OtherModel, peer 900", 0, "keep")]

    // The relay.
    [InlineData("0", "peer 100, relay 900", 0, "copy 0")]
    [InlineData("0", "peer 0, relay", 0, "ask 1")]
    [InlineData("0", "relay 1", 0, "copy 0")]
    [InlineData("0", "peer 5, relay 6", 0, "keep")]
    [InlineData("0", "peer Broken, relay 100", 0, "copy 1")]
    [InlineData("500", "relay 564", 0, "keep")]
    [InlineData("500", "relay 565", 0, "copy 0")]
    [InlineData("500", "relay 501 origin", 0, "copy 0")]
    [InlineData("500", "relay 501 merged", 0, "copy 0")]
    [InlineData("500", "relay 400 final", 0, "copy 0")]
    [InlineData("0", "relay Unreachable", 0, "keep")]
    [InlineData("0 orphaned", "relay Unreachable", 300, "ask 0")]
    [InlineData("0 orphaned", "relay Unreachable", 301, "refuse")]
    [InlineData("0 orphaned", "relay NothingNewer", 0, "keep")]
    [InlineData("0", "relay OtherModel", 0, "refuse")]
    [InlineData("0", "peer 100, relay 900 refuses", 0, "refuse")]
    public void The_next_step_follows_from_the_sources(string worker, string sources, int idleSeconds, string expected)
    {
        JoinSource[] all = [.. sources.Split(", ", StringSplitOptions.RemoveEmptyEntries).Select(SourceOf)];
        var idle = TimeSpan.FromSeconds(idleSeconds);
        string step = JoinRules.Next(WorkerOf(worker) with { Elapsed = idle }, all, idle) switch
        {
            JoinStep.Ask ask => $"ask {ask.Source.Id}",
            JoinStep.CopyFrom copy => $"copy {copy.Source.Id}",
            JoinStep.GiveUpOn giveUp => $"give up on {giveUp.Kind}",
            JoinStep.SkipSaver => "skip the saver",
            JoinStep.Refuse => "refuse",
            _ => "keep",
        };
        Assert.Equal(expected, step);
    }

    [Fact]
    public void A_saver_whose_copies_keep_breaking_off_is_given_up_although_parts_arrive()
    {
        JoiningWorker worker = WorkerOf("500") with { Elapsed = TimeSpan.FromMinutes(10) };
        Assert.IsType<JoinStep.GiveUpOn>(JoinRules.Next(worker, [SourceOf("saver Broken", 0)], idle: TimeSpan.Zero));
    }

    private static JoiningWorker WorkerOf(string text)
    {
        string[] words = text.Split(' ');
        var options = new DpwaOptions { Timeout = TimeSpan.FromSeconds(10), OutageTimeout = TimeSpan.FromSeconds(300) };
        var at = new Situation(options, MethodKind.Averaging, LiveWorkers: 2);
        return new JoiningWorker(ModelOf(words, initialWeights: 1)!.Value, at, options.Timeout, IsOptional: !words.Contains("insists"))
        {
            OnlyRelayHasModel = words.Contains("orphaned"),
            RelayTimeout = options.OutageTimeout,
            SilenceOfSaver = words.Contains("unheard") ? options.Timeout + options.OutageTimeout : TimeSpan.Zero,
        };
    }

    private static JoinSource SourceOf(string text, int index)
    {
        string[] words = text.Split(' ');
        var source = new JoinSource(Enum.Parse<SourceKind>(words[0], ignoreCase: true), (ulong)index)
        {
            Model = ModelOf(words, initialWeights: words.Contains("same") ? 1u : 3),
            Manifest = words[0] == "relay" ? ManifestOf(words) : null,
            SendsUpdates = words.Contains("updates"),
            BeganFromOwnCheckpoint = words.Contains("origin"),
            Refusal = words.Contains("refuses") ? "it is another experiment" : null,
        };
        foreach (string word in words.Where(word => char.IsUpper(word[0])))
            source = source.Failed(new Failure(Enum.Parse<FailureKind>(word), word));
        return source;
    }

    /// <summary>Returns a model that one worker has trained; null if no word is a number.</summary>
    private static ModelInfo? ModelOf(string[] words, uint initialWeights)
    {
        foreach (string word in words)
        {
            if (!uint.TryParse(word, out uint steps))
                continue;
            var version = new ModelVersion { Clock = steps, InitialWeights = new InitialWeights(initialWeights, initialWeights) };
            return new ModelInfo { Version = version, Step = steps, ContainedSteps = steps };
        }

        return null;
    }

    private static Manifest ManifestOf(string[] words)
    {
        FinalId final = words.Contains("final") ? new FinalId(Nonce: 1, Amount: 1, Workers: 1, IsComplete: true) : default;
        var offer = new ModelOffer(Run: 1, ContainedSteps: 0, final, Revision: words.Contains("merged") ? 1 : 0);
        var run = new RunDescription(Header: default, new MembershipMessage([], null, null), Fingerprints: []);
        return new Manifest(offer, Sequence: 0, Infinite: "", ParameterLayout.Flat(1), run) { IsOrphaned = true };
    }
}
