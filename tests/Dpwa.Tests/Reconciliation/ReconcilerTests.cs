using Dpwa.Progress;
using Dpwa.Reconciliation;

namespace Dpwa.Tests.Reconciliation;

/// <summary>Tests the rule without a cluster. The tests that name a constant sit on both sides of the limit that it sets.</summary>
public class ReconcilerTests
{
    private const ExchangeAction Average = ExchangeAction.Average;
    private const ExchangeAction Adopt = ExchangeAction.Adopt;
    private const ExchangeAction KeepOwn = ExchangeAction.KeepOwn;

    private static readonly Situation Swap = new(new DpwaOptions(), MethodKind.Averaging, LiveWorkers: 4);
    private static readonly Situation Packet = Swap with { Method = MethodKind.Sparse, Occasion = Occasion.Packet };
    private static readonly Situation Merge = Swap with { Occasion = Occasion.FinalMerge };

    /// <summary>Three workers have taken the steps.</summary>
    [Theory]
    [InlineData(10, false)]
    [InlineData(11, true)]
    public void FewSteps_a_fresh_model_is_averaged_with_one_that_has_just_begun(uint steps, bool copies) =>
        AssertVerdict(copies ? Adopt : Average, Model(0), Model(0, steps, steps, steps), Swap);

    [Theory]
    [InlineData(128, false)]
    [InlineData(129, true)]
    public void NormalLag_a_worker_that_has_slept_copies_after_32_steps_of_each_worker(uint missed, bool copies) =>
        AssertVerdict(copies ? Adopt : Average, Model(100, 100), Model(100, 100 + missed), Swap);

    [Theory]
    [InlineData(400, false)]
    [InlineData(401, true)]
    public void Jitter_with_short_steps_a_pause_of_half_a_second_is_normal(uint missed, bool copies)
    {
        Situation at = Swap with { StepTime = TimeSpan.FromMilliseconds(5) };
        AssertVerdict(copies ? Adopt : Average, Model(100, 100), Model(100, 100 + missed), at);
    }

    [Theory]
    [InlineData(288, false)]
    [InlineData(289, true)]
    public void MissedExchanges_rare_exchanges_allow_more_lag(uint missed, bool copies)
    {
        Situation at = Swap with { Options = new DpwaOptions { ExchangeEvery = 11 } };
        AssertVerdict(copies ? Adopt : Average, Model(100, 100), Model(100, 100 + missed), at);
    }

    [Theory]
    [InlineData(288, false)]
    [InlineData(289, true)]
    public void DiscardWeight_the_own_steps_of_a_slow_worker_count_against_a_copy(uint missed, bool copies) =>
        AssertVerdict(copies ? Adopt : Average, Model(120, 100), Model(100, 100 + missed), Swap);

    [Theory]
    [InlineData(512, false)]
    [InlineData(513, true)]
    public void LongOutage_ends_in_a_copy_however_much_that_discards(uint missed, bool copies) =>
        AssertVerdict(copies ? Adopt : Average, Model(500, 100), Model(100, 100 + missed), Swap);

    [Theory]
    [InlineData(340, true)]
    [InlineData(341, false)]
    public void TieShare_near_a_tie_the_lowest_rank_wins_a_packet(uint ofSecond, bool firstWins) =>
        AssertVerdict(firstWins ? KeepOwn : Adopt, Model(420, 100), Model(100, 100 + ofSecond), Packet);

    [Theory]
    [InlineData(1000L, 100)]
    [InlineData(10_000L, 128)]
    [InlineData(null, 128)]
    [InlineData(100L, 30)]
    public void MaxMissedPlan_a_late_worker_catches_up_only_with_a_tenth_of_a_short_plan(long? plannedSteps, int tolerance)
    {
        Assert.Equal((false, true), (Copies(tolerance, catchesUp: true), Copies(tolerance + 1, catchesUp: true)));
        Assert.Equal((false, true), (Copies(30, catchesUp: false), Copies(31, catchesUp: false)));

        bool Copies(int steps, bool catchesUp)
        {
            var ofThreeWorkers = new ModelInfo { ContainedSteps = steps, Version = new ModelVersion { Clock = steps / 3.0 } };
            return Reconciler.CopiesAtJoin(own: default, ofThreeWorkers, catchesUp, plannedSteps, Packet);
        }
    }

    [Fact]
    public void Until_the_link_is_measured_sparse_gossip_puts_a_copy_off_for_ten_packets()
    {
        Contender loser = Model(100, 100);
        Contender winner = Model(100, 900);
        Situation at = Packet with { IsMeasuringLink = true, IgnoredPackets = 9 };
        Assert.Equal(KeepOwn, Reconciler.Decide(loser, winner, at));
        Assert.Equal(Average, Reconciler.Decide(winner, loser, at));
        AssertVerdict(Adopt, loser, winner, at with { IgnoredPackets = 10 });
    }

    [Theory]
    [InlineData(900, false)]
    [InlineData(901, true)]
    public void A_lead_of_over_an_eighth_is_no_tie(uint steps, bool wins)
    {
        Contender first = Model(800);
        Contender second = Model(0, steps);
        AssertVerdict(wins ? KeepOwn : Adopt, second, first, Packet with { IgnoredPackets = 10_000 });
        Assert.Equal(wins, Reconciler.HasOvertaken(second.Ledger, copy: first.Ledger));
        Assert.Equal(!wins, Reconciler.AddsSteps(second.Ledger, copy: first.Ledger));
        Assert.Equal(wins, Reconciler.IsClearlyAhead(second.Progress, first.Progress));
    }

    [Theory]
    [InlineData(128, false)]
    [InlineData(129, true)]
    public void The_staleness_bound_also_applies_to_the_relay_and_to_a_final_model(uint lead, bool isFar)
    {
        Contender behind = Model(100, 100);
        Contender ahead = Model(100, 100 + lead);
        Assert.Equal(isFar, Reconciler.CopiesRelay(behind.Ledger.KnownSteps, ahead.Progress, Swap));
        Assert.Equal(isFar, Reconciler.IsFarAheadOfFinal(ahead.Ledger, behind.Progress, Merge));
        Assert.Equal(isFar, Reconciler.HasTrainedApart(ahead.Ledger, behind.Ledger, Swap));
    }

    [Fact]
    public void Sparse_gossip_copies_after_a_shorter_outage_unless_the_link_flaps_or_is_slow_or_weights_were_loaded()
    {
        Contender own = Model(160, 100);
        Contender peer = Model(100, 300);
        AssertVerdict(Average, own, peer, Swap);
        AssertVerdict(Adopt, own, peer, Packet);
        AssertVerdict(Average, own with { StepsOfLastCopy = 200 }, peer, Packet);
        AssertVerdict(Adopt, own with { StepsOfLastCopy = 240 }, peer, Packet);
        AssertVerdict(Average, own, peer, Packet with { StepsPerTransfer = 72 });
        AssertVerdict(Average, own with { Version = new ModelVersion { Loads = 1 } }, peer, Packet);
    }

    [Fact]
    public void A_slow_swap_and_a_fresh_copy_allow_more_lag()
    {
        AssertVerdict(Adopt, Model(500, 100), Model(100, 900), Swap);
        AssertVerdict(Average, Model(500, 100), Model(100, 900), Swap with { StepsPerTransfer = 18 });
        AssertVerdict(Average, Model(100, 100) with { Grace = 168 }, Model(100, 900), Swap);
    }

    /// <summary>A pause during the 200 missed steps would have left the clock at 100.</summary>
    [Theory]
    [InlineData(201, false)]
    [InlineData(200, true)]
    public void A_peer_that_has_trained_as_long_only_lacks_the_steps_of_a_worker_that_has_returned(double clock, bool copies)
    {
        Contender healthy = Model(100, 300, 300) with { Version = new ModelVersion { Clock = clock } };
        Contender first = Model(300, 300, 300) with { Version = new ModelVersion { Clock = 300 } };
        AssertVerdict(copies ? Adopt : Average, healthy, first, Swap);
    }

    [Fact]
    public void The_original_method_copies_only_if_the_models_have_never_met()
    {
        Situation at = Swap with { Method = MethodKind.AnyLag };
        AssertVerdict(Average, Model(1, 1), Model(1, 5000), at);
        AssertVerdict(Adopt, Model(0), Model(1, 5000), at);
        AssertVerdict(Adopt, Model(3), Model(5000, 5000), at);
    }

    [Fact]
    public void Bootstrap_none_never_copies()
    {
        Situation at = Swap with { Options = new DpwaOptions { Bootstrap = BootstrapSource.None } };
        AssertVerdict(Average, Model(0), Model(0, 5000), at);
        Assert.False(Reconciler.CopiesRelay(knownSteps: 0, ProgressKey.OfSteps(5000), at));
    }

    [Theory]
    [InlineData(40, true)]
    [InlineData(41, false)]
    public void The_initial_weights_of_rank_0_win_unless_others_are_clearly_ahead(uint ofOthers, bool firstWins)
    {
        Contender first = Model(0) with { Version = new ModelVersion { InitialWeights = new(1, 1), IsFromFirst = true } };
        Contender other = Model(0, ofOthers) with { Version = new ModelVersion { InitialWeights = new(3, 3) } };
        AssertVerdict(firstWins ? KeepOwn : Adopt, first, other, Packet);
    }

    [Theory]
    [InlineData(128, false)]
    [InlineData(129, true)]
    public void Workers_that_share_a_step_counter_may_lag_by_the_staleness_bound_and_take_late_packets(uint missed, bool copies)
    {
        Contender behind = Model(1000);
        Contender ahead = Model(1000 + missed);
        AssertVerdict(copies ? Adopt : Average, behind, ahead, Swap);
        Assert.Equal(copies ? Adopt : Average, Reconciler.Decide(behind, ahead, Packet));
        Assert.Equal(Average, Reconciler.Decide(ahead, behind, Packet));
    }

    [Theory]
    [InlineData(42, false)]
    [InlineData(43, true)]
    public void A_worker_that_has_lost_its_peers_counts_those_whose_steps_it_lacks(uint missedOfEach, bool copies)
    {
        Contender returning = Model(100, 100, 100, 101);
        Contender peer = Model(100 + missedOfEach, 100 + missedOfEach, 100 + missedOfEach, 100);
        AssertVerdict(copies ? Adopt : Average, returning, peer, Packet with { LiveWorkers = 1 });
    }

    [Fact]
    public void A_much_younger_model_on_the_same_step_counter_is_not_averaged()
    {
        AssertVerdict(Adopt, Model(20), Model(40), Swap);
        AssertVerdict(Average, Model(21), Model(40), Swap);
        AssertVerdict(Adopt, Model(3), Model(100_000), Packet with { Method = MethodKind.Averaging });
    }

    [Fact]
    public void A_complete_model_wins_against_more_steps() =>
        AssertVerdict(KeepOwn, Completed(Model(700, 100)), Model(100, 5000), Swap);

    [Fact]
    public void The_final_merge_averages_incomplete_models_that_an_exchange_would_not()
    {
        AssertVerdict(Adopt, Model(500, 100), Model(100, 1300), Swap);
        AssertVerdict(Average, Model(500, 100), Model(100, 1300), Merge);
        AssertVerdict(Adopt, Model(500, 100), Completed(Model(100, 1300)), Merge);
    }

    [Fact]
    public void The_final_merge_allows_a_complete_model_the_lag_of_a_slow_link()
    {
        (Contender early, Contender late) = (Completed(Model(100, 100)), Completed(Model(100, 400)));
        AssertVerdict(Adopt, early, late, Merge);
        AssertVerdict(Average, early, late, Merge with { StepsPerTransfer = 60 });
    }

    [Fact]
    public void Lost_packets_count_only_in_the_final_merge_and_not_against_a_residual()
    {
        Contender slowReceiver = Model(500, 500);
        slowReceiver.Ledger.Received[1] = 100;
        Situation merge = Packet with { Occasion = Occasion.FinalMerge };
        AssertVerdict(Average, slowReceiver, Model(500, 500), Packet);
        AssertVerdict(Adopt, slowReceiver, Model(500, 500), merge);
        AssertVerdict(Average, slowReceiver with { HasHarmlessGaps = true }, Model(500, 500), merge);
    }

    [Fact]
    public void The_final_merge_leaves_out_a_model_that_has_missed_most_messages()
    {
        Contender incomplete = Model(500, 501) with { Version = new ModelVersion { IsIncomplete = true } };
        AssertVerdict(Adopt, incomplete, Model(500, 500), Merge);
        AssertVerdict(Average, incomplete, Model(500, 500), Swap);
    }

    [Fact]
    public void If_a_delay_makes_both_sides_keep_their_models_the_higher_rank_yields()
    {
        const uint first = 400;
        const uint delay = 8;
        int deadlocks = 0;
        for (uint second = 200; second < 800; second++)
        {
            bool firstKeeps = Reconciler.Decide(Model(first), Model(0, second - delay), Packet) == KeepOwn;
            bool secondKeeps = Reconciler.Decide(Model(0, second), Model(first - delay), Packet) == KeepOwn;
            if (!firstKeeps || !secondKeeps)
                continue;
            deadlocks++;
            Assert.Equal(Adopt, Reconciler.Decide(Model(0, second), Model(first - delay), Packet with { IgnoredPackets = 20 }));
        }

        Assert.InRange(deadlocks, 1, 20);
    }

    [Fact]
    public void Of_random_pairs_equal_views_give_mirrored_verdicts_and_delayed_ones_never_two_copies()
    {
        var random = new Random(1);
        var verdicts = new Dictionary<ExchangeAction, int>();
        for (int pair = 0; pair < 100_000; pair++)
        {
            Situation at = RandomSituation(random);
            (Contender one, Contender other) = RandomPair(random);
            ExchangeAction verdict = Reconciler.Decide(one, other, at);
            verdicts[verdict] = verdicts.GetValueOrDefault(verdict) + 1;
            Assert.Equal(Mirrored(verdict), Reconciler.Decide(other, one, at));

            ExchangeAction ofOne = DecideLater(one, rank: 0, other, at, random);
            ExchangeAction ofOther = DecideLater(other, rank: 1, one, at, random);
            Assert.False(ofOne == Adopt && ofOther == Adopt, $"Both sides of pair {pair} copy.");
        }

        Assert.All([Average, Adopt, KeepOwn], verdict => Assert.InRange(verdicts[verdict], 10_000, 80_000));
    }

    /// <summary>A winner cannot tell its lead from a delay then, so it may take a packet of a peer that copies it.</summary>
    [Fact]
    public void Of_random_pairs_on_one_step_counter_only_the_side_with_fewer_steps_copies()
    {
        var random = new Random(2);
        int copies = 0;
        for (int pair = 0; pair < 10_000; pair++)
        {
            Situation at = RandomSituation(random);
            uint steps = (uint)random.Next(1, 2000);
            Contender behind = Model(steps);
            Contender ahead = Model(steps + (uint)random.Next(1, 2000));
            ExchangeAction ofBehind = Reconciler.Decide(behind, ahead, at);
            ExchangeAction ofAhead = Reconciler.Decide(ahead, behind, at);
            copies += ofBehind == Adopt ? 1 : 0;

            Assert.NotEqual(KeepOwn, ofBehind);
            bool takesLatePacket = at.Occasion == Occasion.Packet && ofAhead == Average;
            Assert.True(ofAhead == Mirrored(ofBehind) || takesLatePacket, $"Pair {pair} gives {ofBehind} and {ofAhead}.");
        }

        Assert.InRange(copies, 1_000, 9_000);
    }

    /// <summary>Asserts the verdict for one side, and its mirror image for the other.</summary>
    private static void AssertVerdict(ExchangeAction expected, Contender own, Contender peer, Situation at)
    {
        Assert.Equal(expected, Reconciler.Decide(own, peer, at));
        Assert.Equal(Mirrored(expected), Reconciler.Decide(peer, own, at));
    }

    private static ExchangeAction Mirrored(ExchangeAction action) => action switch
    {
        Adopt => KeepOwn,
        KeepOwn => Adopt,
        _ => action,
    };

    /// <summary>Returns a model that contains a number of steps of each rank.</summary>
    private static Contender Model(params uint[] steps)
    {
        var ledger = new Ledger();
        steps.CopyTo(ledger.Steps);
        steps.CopyTo(ledger.Received);
        return new Contender(Version: default, ledger);
    }

    private static Contender Completed(Contender model)
    {
        var request = new PlanRequest(DataKind.Divided, LengthUnit.Epochs, 1, Samples: 64, Batch: 2);
        var planned = new Ledger();
        new PlanBuilder(request, planned, rank: 0).Build(worldSize: 1, exchangeEvery: 1, clock: 0);
        model.Ledger.Begin(planned.Plan, creator: 0);
        for (int stripe = 0; stripe < model.Ledger.Cursors.Length; stripe++)
            model.Ledger.Cursors[stripe] = model.Ledger.LengthOf(stripe);
        return model;
    }

    /// <summary>Judges a packet after more steps, in each of which another may have been ignored. Each side measures its link.</summary>
    private static ExchangeAction DecideLater(Contender model, int rank, Contender peer, Situation at, Random random)
    {
        var ledger = new Ledger();
        ledger.CopyFrom(model.Ledger);
        uint steps = (uint)random.Next(30);
        ledger.Steps[rank] += steps;
        ledger.Received[rank] += steps;
        Situation later = at with
        {
            Occasion = Occasion.Packet,
            StepsPerTransfer = random.Next(50),
            IsMeasuringLink = random.Next(10) == 0,
            IgnoredPackets = at.IgnoredPackets + random.Next((int)steps + 1),
        };
        return Reconciler.Decide(model with { Ledger = ledger }, peer, later);
    }

    private static Situation RandomSituation(Random random)
    {
        var options = new DpwaOptions
        {
            Bootstrap = random.Next(3) == 0 ? BootstrapSource.First : Swap.Options.Bootstrap,
            ExchangeEvery = random.Next(4) == 0 ? 16 : 1,
        };
        return new Situation(options, (MethodKind)random.Next(4), random.Next(1, 10), TimeSpan.FromMilliseconds(random.Next(100)))
        {
            Occasion = (Occasion)random.Next(3),
            StepsPerTransfer = random.Next(2) * random.Next(50),
            IgnoredPackets = random.Next(2) * random.Next(100),
        };
    }

    /// <summary>
    /// Returns two models with a common past, which may be empty. Ranks 0 and 2 have then trained one, 1 and 3 the other.
    /// </summary>
    private static (Contender, Contender) RandomPair(Random random)
    {
        uint common = (uint)(random.Next(2) * random.Next(300));
        int scale = 1 << random.Next(11);
        return (Next(side: 0), Next(side: 1));

        Contender Next(int side)
        {
            Contender model =
                Model([.. Enumerable.Range(0, 4).Select(rank => common + (uint)(rank % 2 == side ? random.Next(scale) : 0))]);
            if (random.Next(8) == 0)
                model.Ledger.Received[1 - side] /= 2;

            uint start = random.Next(4) == 0 ? 3 + 2 * (uint)side : 1;
            var version = new ModelVersion
            {
                InitialWeights = new InitialWeights(start, start),
                Clock = common + random.Next(scale),
                IsFromFirst = random.Next(2) == 0,
                Loads = (byte)(random.Next(10) == 0 ? 1 : 0),
                IsIncomplete = random.Next(10) == 0,
            };
            model = model with
            {
                Version = version,
                Grace = random.Next(4) == 0 ? random.Next(200) : 0,
                StepsOfLastCopy = random.Next(4) == 0 ? random.Next(600) : 0,
                HasHarmlessGaps = random.Next(4) == 0,
            };
            return random.Next(10) == 0 ? Completed(model) : model;
        }
    }
}
