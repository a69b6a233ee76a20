using Dpwa.Cli.Commands;
using Dpwa.Cli.Tests.Support;
using Dpwa.Cli.Watch;
using static Dpwa.Cli.Watch.ClusterEventKind;

namespace Dpwa.Cli.Tests.Watch;

/// <summary>Four workers have started together. Each test sets their decisions, and reads the sentences and the events.</summary>
public sealed class DecisionTests : IDisposable
{
    private readonly FakeCluster _cluster = new(4);
    private readonly ClusterEvents _events = new();

    public void Dispose() => _cluster.Dispose();

    [Fact]
    public async Task A_healthy_cluster_shows_nothing_even_if_a_worker_has_copied_a_model_at_the_start()
    {
        Decide(new() { Method = "ad-psgd" }, 0);
        Decide(new() { StateTransferSource = "w1", StateTransferStep = 30, DiscardedSteps = 2 }, 1);
        Assert.Empty(await ShownAsync());
        await ExpectAsync();
    }

    [Fact]
    public async Task Equal_decisions_share_a_message_and_those_that_discard_work_are_warnings()
    {
        var nonIid = new WorkerDecisions { IsNonIid = true };
        Decide(nonIid with { RejectedPeers = ["w3"], WaitsForExchanges = true }, 0, 1);
        Decide(nonIid with { StateTransferSource = "w1", StateTransferStep = 1200, DiscardedSteps = 85.4 }, 2);
        Decide(nonIid with { IsIsolated = true }, 3);
        Assert.Equal(
            [
                ("w3", true, "w1 and w2 reject the model of w3 as an outlier"),
                ("w3", true, "w3 copied the model of w1, discarding 85 updates"),
                ("w4", false, "w4 loaded new weights and averages only with peers that did the same"),
                ("w1", false, "All 4 workers detect non-IID data"),
                ("w1", false, "w1 and w2 wait for fast exchanges to finish"),
            ],
            await ShownAsync());
    }

    [Fact]
    public async Task Sparse_gossip_is_summarized_with_bounds_and_high_message_loss_is_a_warning()
    {
        Decide(new() { Method = "sparse", StepsPerVisit = 7.6, SendRate = 1.3e6 }, 0);
        Decide(new() { Method = "sparse", StepsPerVisit = 8.4, SendRate = 1.2e6, MissedShare = 0.4 }, 1);
        Decide(new() { Method = "sparse", StepsPerVisit = 30, SendRate = 2e4, MissedShare = 0.8 }, 2);

        // A worker that waits in the final merge still reports the figures of its last step.
        Decide(new() { Method = "sparse", StepsPerVisit = 100, SendRate = 9e9 }, 3);
        _cluster.Workers[3].Status = _cluster.Workers[3].Status! with { Phase = WorkerPhase.Merging };
        Assert.Equal(
            [
                ("w1", false,
                    "All 4 workers use sparse gossip: each visits every block of the model at least once in 30 updates, "
                    + "and publishes up to 1.3 MB/s"),
                ("w3", true, "w3 misses most of the peers' messages"),
            ],
            await ShownAsync());
    }

    [Fact]
    public async Task The_switch_to_sparse_gossip_is_one_event_even_if_its_metrics_change()
    {
        Decide(new() { Method = "ad-psgd" }, 0, 1, 2, 3);
        await ExpectAsync();
        Decide(new() { Method = "sparse", StepsPerVisit = 2, SendRate = 100 }, 0, 1, 2, 3);
        await ExpectAsync((ClusterEventKind.Decision, "^All 4 workers use sparse gossip$"));
        _cluster.Time.Advance(TimeSpan.FromMinutes(1));
        Decide(new() { Method = "sparse", StepsPerVisit = 8, SendRate = 1e6 }, 0, 1, 2, 3);
        await ExpectAsync();
    }

    [Fact]
    public async Task Status_names_each_topic_once_and_gives_advice_for_warnings()
    {
        Decide(new() { RejectedPeers = ["w3"], IsNonIid = true, WaitsForExchanges = true }, 0);
        ClusterView view = await _cluster.AskAsync();
        string output = Command.OutputOf(() => StatusCommand.Print(view));

        Assert.Equal(
            [
                "outlier  w1 rejects the model of w3 as an outlier. Check its data and its learning rate.",
                "non-IID  w1 detects non-IID data.",
                "         w1 waits for fast exchanges to finish.",
            ],
            output.Split('\n')[6..9].Select(line => line.TrimEnd()));
    }

    [Fact]
    public async Task The_state_transfer_of_a_restarted_worker_is_one_event_and_no_warning()
    {
        await ExpectAsync();
        _cluster.Time.Advance(TimeSpan.FromMinutes(1));
        _cluster.Workers[1].Status = FakeWorker.Fresh("w2", _cluster.Time, incarnation: 2);
        Decide(new() { StateTransferSource = "w1", StateTransferStep = 600 }, 1);
        await ExpectAsync((Started, "w2 restarted.* 100"), (ClusterEventKind.Decision, "^w2 .*w1$"));
        await ExpectAsync();
        Decide(new() { StateTransferSource = "w3", StateTransferStep = 700, DiscardedSteps = 690 }, 1);
        await ExpectAsync((DecisionWarning, "^w2 .*w3.* 690"));
    }

    [Fact]
    public async Task A_rejection_is_an_event_when_it_is_first_seen_and_when_the_model_is_accepted_again()
    {
        Decide(new() { RejectedPeers = ["w3", "w4"] }, 0);
        await ExpectAsync((DecisionWarning, "^w1 .*w3 .*outlier"), (DecisionWarning, "^w1 .*w4 .*outlier"));
        await ExpectAsync();
        Decide(new(), 0);
        _cluster.Workers[0].Knows("w4", 1000, PeerState.Left);
        await ExpectAsync((Recovered, "^w1 .*w3"));
    }

    [Fact]
    public async Task A_warning_that_keeps_changing_is_one_event_until_it_has_been_off_for_a_while()
    {
        Decide(new() { MissedShare = 0.6 }, 0);
        await ExpectAsync((DecisionWarning, "w1 misses most"));
        foreach (double share in (double[])[0.4, 0.7, 0.4, 0.6, 0.4])
        {
            _cluster.Time.Advance(TimeSpan.FromSeconds(20));
            Decide(new() { MissedShare = share }, 0);
            await ExpectAsync();
        }

        _cluster.Time.Advance(TimeSpan.FromSeconds(20));
        await ExpectAsync((Recovered, "w1 receives most messages again"));
    }

    [Fact]
    public async Task Forged_names_cause_a_bounded_number_of_messages_about_the_reporting_worker()
    {
        Decide(new() { RejectedPeers = [.. Enumerable.Range(0, 1000).Select(i => $"x{i}")] }, 1);
        Assert.Equal(Enumerable.Repeat("w2", 100), (await ShownAsync()).Select(decision => decision.Worker));
    }

    private void Decide(WorkerDecisions decisions, params int[] workers)
    {
        foreach (int i in workers) _cluster.Workers[i].Status = _cluster.Workers[i].Status! with { Decisions = decisions };
    }

    private async Task<(string Worker, bool IsWarning, string Text)[]> ShownAsync() =>
        [.. ClusterDecision.Of(await _cluster.AskAsync()).Select(decision => (decision.Worker, decision.IsWarning, decision.Text))];

    /// <summary>Checks the next events. Each has a regular expression for the values in its text.</summary>
    private async Task ExpectAsync(params (ClusterEventKind Kind, string Values)[] expected)
    {
        IReadOnlyList<ClusterEvent> found = _events.Next(await _cluster.AskAsync());
        Assert.Equal(expected.Select(what => what.Kind), found.Select(what => what.Kind));
        Assert.All(expected.Zip(found), pair => Assert.Matches(pair.First.Values, pair.Second.Text));
    }
}
