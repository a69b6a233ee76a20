using Dpwa.Cli.Commands;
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
        Decide(new() { Quantizes = true }, 0);
        Decide(new() { StateTransferSource = "w1", StateTransferRound = 30, DiscardedSteps = 2 }, 1);
        Assert.Empty(await ShownAsync());
        await ExpectAsync();
    }

    [Fact]
    public async Task Equal_decisions_share_a_sentence_and_those_that_cost_work_are_warnings()
    {
        var nonIid = new WorkerDecisions { IsNonIid = true };
        Decide(nonIid with { RejectedPeers = ["w3"], WaitsForExchanges = true }, 0, 1);
        Decide(nonIid with { StateTransferSource = "w1", StateTransferRound = 1200, DiscardedSteps = 85.4 }, 2);
        Decide(nonIid with { IsIsolated = true }, 3);
        Assert.Equal(
            [
                ("w3", true, "w1 and w2 reject the model of w3 as an outlier"),
                ("w3", true, "w3 copied the model of w1 at step 1,200, discarding 85 local steps"),
                ("w4", false, "w4 loaded new weights and averages only with peers that did the same"),
                ("w1", false, "All 4 workers detect non-IID data"),
                ("w1", false, "w1 and w2 wait for fast exchanges to finish"),
            ],
            await ShownAsync());
    }

    [Fact]
    public async Task Fragments_are_shown_with_their_steps_and_their_limit_and_as_a_warning_if_they_are_too_small()
    {
        Decide(new() { StepsPerAverage = 7.6, FragmentLimit = FragmentLimit.Copying }, 0);
        Decide(new() { StepsPerAverage = 8.4, FragmentLimit = FragmentLimit.Copying }, 1);
        Decide(new() { StepsPerAverage = 130, FragmentLimit = FragmentLimit.Link }, 2);
        Decide(new() { StepsPerAverage = 1 }, 3);
        Assert.Equal(
            [
                ("w1", false,
                    "w1 and w2 average the full model once every 8 steps, because copying more per step would slow down training"),
                ("w3", true, "w3 averages the full model once every 130 steps, because network bandwidth is limited"),
            ],
            await ShownAsync());
    }

    [Fact]
    public async Task The_outer_optimizer_is_shown_with_its_gain()
    {
        Decide(new() { OuterGain = 2.121 }, 0);
        Decide(new() { OuterGain = 2.121 }, 1);
        Assert.Equal([("w1", false, "w1 and w2 run the outer optimizer with a gain of 2.1")], await ShownAsync());
    }

    [Fact]
    public async Task Status_names_each_topic_once_and_gives_advice_for_warnings()
    {
        Decide(new() { RejectedPeers = ["w3"], IsNonIid = true, WaitsForExchanges = true }, 0);
        ClusterView view = await _cluster.AskAsync();
        TextWriter console = Console.Out;
        using var output = new StringWriter();
        Console.SetOut(output);
        try
        {
            StatusCommand.Print(view);
        }
        finally
        {
            Console.SetOut(console);
        }

        Assert.Equal(
            [
                "outlier  w1 rejects the model of w3 as an outlier. Check its data and its learning rate.",
                "non-IID  w1 detects non-IID data.",
                "         w1 waits for fast exchanges to finish.",
            ],
            output.ToString().Split('\n')[6..9].Select(line => line.TrimEnd()));
    }

    [Fact]
    public async Task The_state_transfer_of_a_restarted_worker_is_one_event_and_no_warning()
    {
        await ExpectAsync();
        _cluster.Time.Advance(TimeSpan.FromMinutes(1));
        _cluster.Workers[1].Status = FakeWorker.Fresh("w2", _cluster.Time, incarnation: 2);
        Decide(new() { StateTransferSource = "w1", StateTransferRound = 600 }, 1);
        await ExpectAsync((Started, "w2 restarted.* 100"), (ClusterEventKind.Decision, "^w2 .*w1 .*600[^0-9]*$"));
        await ExpectAsync();
        Decide(new() { StateTransferSource = "w3", StateTransferRound = 700, DiscardedSteps = 690 }, 1);
        await ExpectAsync((DecisionWarning, "^w2 .*w3 .*700.* 690"));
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
    public async Task A_remedy_that_keeps_changing_is_one_event_until_it_has_been_off_for_a_while()
    {
        Decide(new() { OuterGain = 2 }, 0);
        await ExpectAsync((ClusterEventKind.Decision, "w1 runs the outer optimizer with a gain of 2"));
        foreach (double gain in (double[])[0, 2.5, 0, 1.5, 0])
        {
            _cluster.Time.Advance(TimeSpan.FromSeconds(20));
            Decide(new() { OuterGain = gain }, 0);
            await ExpectAsync();
        }

        _cluster.Time.Advance(TimeSpan.FromSeconds(20));
        await ExpectAsync((Recovered, "w1 no longer runs the outer optimizer"));
    }

    [Fact]
    public async Task Invented_names_cause_a_limited_number_of_sentences_about_the_worker_that_reports_them()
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
