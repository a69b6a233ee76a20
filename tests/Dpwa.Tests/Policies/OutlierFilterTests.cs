using Dpwa.Policies;
using Dpwa.Tensors.Averaging;

namespace Dpwa.Tests.Policies;

/// <summary>Tests the verdicts of the outlier filter on models of three numbers. <c>Decisions/</c> shows it in training.</summary>
public class OutlierFilterTests
{
    private static readonly double[] Own = [1, 1, 1], Far = [2, 2, 0], Huge = [9, 9, 9];
    private static readonly OutlierEvidence Peer = new(Peer: 1);

    [Fact]
    public void A_rejection_expires_and_its_distance_becomes_the_baseline()
    {
        OutlierFilter filter = Experienced(Own);
        CommitOutcome[] verdicts =
            [.. Enumerable.Range(0, OutlierFilter.MaxRejections + 2).Select(_ => filter.Judge(Between(Own, Far), Peer))];
        Assert.Equal(
            [.. Enumerable.Repeat(CommitOutcome.Rejected, OutlierFilter.MaxRejections), CommitOutcome.Tolerated, CommitOutcome.Applied],
            verdicts);
    }

    [Fact]
    public void A_model_with_a_far_larger_norm_is_never_tolerated()
    {
        OutlierFilter filter = Experienced(Own);
        Assert.All(Enumerable.Range(0, 1000), _ => Assert.Equal(CommitOutcome.Rejected, filter.Judge(Between(Own, Huge), Peer)));
        Assert.Equal(CommitOutcome.Rejected, filter.Judge(Between(Own, Huge), Peer with { HasJumped = true }));
        Assert.Equal(CommitOutcome.Rejected, filter.Judge(Between(Own, [1e4, 0, 0]), Peer with { StepsApart = 1e30, ClockRatio = 1e30 }));
        Assert.Equal(CommitOutcome.Rejected, filter.JudgeStateTransfer(Between(Own, Huge), Peer));
        Assert.Equal(CommitOutcome.Rejected, filter.JudgeFinal(Between(Own, Huge), Peer));
    }

    /// <summary>
    /// A laptop that slept finds everybody else far away. If it rejected them, they would all come back to its old model.
    /// </summary>
    [Fact]
    public void The_allowed_distance_grows_with_steps_since_the_last_exchange()
    {
        Assert.Equal(CommitOutcome.Rejected, Experienced(Own).Judge(Between(Own, Far), Peer with { StepsApart = 11 }));
        Assert.Equal(CommitOutcome.Applied, Experienced(Own).Judge(Between(Own, Far), Peer with { StepsApart = 200 }));
        Assert.Equal(CommitOutcome.Applied, Experienced(Own).JudgeFinal(Between(Own, Far), Peer with { StepsApart = 200 }));
        Assert.Equal(CommitOutcome.Applied, Experienced(Own).JudgeStateTransfer(Between(Own, Huge), Peer with { ClockRatio = 10 }));
    }

    /// <summary>Lost packets count as steps apart, and the saver would otherwise ruin the mean with its last step.</summary>
    [Fact]
    public void Steps_apart_do_not_excuse_a_model_that_has_jumped_and_is_outvoted()
    {
        OutlierEvidence outvoted = Peer with { StepsApart = 200, Majority = 2 };

        Assert.Equal(CommitOutcome.Applied, Experienced(Own).JudgeFinal(Between(Far, Own), outvoted));
        Assert.Equal(CommitOutcome.AppliedToOutlier, Experienced(Own).JudgeFinal(Between(Far, Own), outvoted with { HasJumped = true }));
    }

    /// <summary>Otherwise, all workers would follow one whose weights were wiped.</summary>
    [Fact]
    public void A_worker_whose_weights_jumped_accepts_peers_near_its_old_weights()
    {
        double[] wiped = [0, 0, 0];
        Assert.Equal(CommitOutcome.Applied, Experienced(Own).Judge(Between(wiped, Own), Peer with { HasJumped = true }));
        Assert.Equal(CommitOutcome.AppliedToOutlier, Experienced(Own).JudgeFinal(Between(wiped, Own), Peer with { HasJumped = true }));
        Assert.Equal(CommitOutcome.Rejected, Experienced(Own).JudgeFinal(Between(Own, wiped), Peer));
    }

    [Fact]
    public void A_peer_that_has_jumped_alone_or_was_an_outlier_before_is_rejected_sooner()
    {
        PeerDistance nearer = Between(Own, [1.3, 1, 1]);
        Assert.Equal(CommitOutcome.Applied, Experienced(Own).Judge(nearer, Peer));
        Assert.Equal(CommitOutcome.Rejected, Experienced(Own).Judge(nearer, Peer with { PeerHasJumped = true }));
        Assert.Equal(CommitOutcome.Applied, Experienced(Own).Judge(nearer, Peer with { PeerHasJumped = true, HasJumped = true }));

        OutlierFilter filter = Experienced(Own);
        filter.Judge(Between(Own, Far), Peer);
        Assert.Equal(CommitOutcome.Applied, filter.Judge(Between(Own, Own), Peer));
        Assert.Equal(CommitOutcome.Rejected, filter.Judge(nearer, Peer));
    }

    [Theory]
    [InlineData(-1, false, true, nameof(CommitOutcome.Rejected))]
    [InlineData(1, true, false, nameof(CommitOutcome.AppliedToOutlier))]
    [InlineData(-1, true, false, nameof(CommitOutcome.Applied))]
    [InlineData(1, false, true, nameof(CommitOutcome.Applied))]
    [InlineData(0, true, false, nameof(CommitOutcome.Applied))]
    [InlineData(0, false, true, nameof(CommitOutcome.Applied))]
    public void The_final_merge_excludes_a_model_sooner_if_it_has_jumped_and_is_outvoted(
        int majority, bool ownHasJumped, bool peerHasJumped, string expected)
    {
        OutlierEvidence evidence = Peer with { Majority = majority, HasJumped = ownHasJumped, PeerHasJumped = peerHasJumped };
        Assert.Equal(expected, $"{Experienced(Own).JudgeFinal(Between(Own, [1.3, 1, 1]), evidence)}");
    }

    [Fact]
    public void Rounding_errors_do_not_form_a_baseline() => Assert.False(Experienced(Own, usual: 1e-7).CanJudge);

    [Fact]
    public void A_disabled_filter_accepts_everything() =>
        Assert.Equal(
            CommitOutcome.Applied, Experienced(Own, new() { Policies = new() { OutlierFilter = false } }).Judge(Between(Own, Huge), Peer));

    /// <summary>Otherwise, a cluster could fall apart.</summary>
    [Theory]
    [InlineData(BootstrapSource.None)]
    [InlineData(BootstrapSource.Peer)]
    public void Two_workers_never_reject_each_other(BootstrapSource bootstrap)
    {
        var random = new Random(1);
        int rejected = 0;
        for (int i = 0; i < 3000; i++)
        {
            double[] one = Model(), other = Model();
            bool first = IsRejected(one, other), second = IsRejected(other, one);
            Assert.False(first && second, $"{string.Join(' ', one)} and {string.Join(' ', other)}");
            rejected += first || second ? 1 : 0;
        }

        Assert.True(rejected > 300, $"{rejected}");

        double[] Model() => [.. Enumerable.Range(0, 3).Select(_ => (random.NextDouble() - 0.5) * Math.Pow(10, random.Next(3)))];

        bool IsRejected(double[] own, double[] peer) =>
            Experienced(own, new() { Bootstrap = bootstrap }).Judge(Between(own, peer), Peer) == CommitOutcome.Rejected;
    }

    /// <summary>Returns a filter that has seen ten peers at the usual distance.</summary>
    private static OutlierFilter Experienced(double[] own, DpwaOptions? options = null, double usual = 0.01)
    {
        var filter = new OutlierFilter(options ?? new(), ParameterLayout.Flat(3));
        for (int i = 0; i < 10; i++)
            Assert.Equal(CommitOutcome.Applied, filter.Judge(Between(own, [own[0] + usual, own[1], own[2]]), Peer));
        return filter;
    }

    private static PeerDistance Between(double[] own, double[] peer) =>
        new(own.Zip(peer, (a, b) => (a - b) * (a - b)).Sum(), own.Sum(a => a * a), peer.Sum(b => b * b));
}
