using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;

namespace Dpwa.Tests.Replication;

/// <summary>Tests a copy that arrives after the shared state has gained more steps. Random clusters hardly ever get there.</summary>
public class OvertakenCopyTests
{
    [Theory]
    [InlineData(900, 800)]
    [InlineData(901, 901)]
    public void A_copy_is_dropped_if_the_model_is_ahead_by_more_than_a_tie(uint ownSteps, long stepsAfterwards)
    {
        var layout = ParameterLayout.Flat(8);
        var ledgers = new ReplicaLedgers(counter: 0);
        var policies = new WorkerPolicies(new DpwaOptions(), layout);
        using var replica = new Replica(new SnapshotStore(layout), ledgers, policies, now: () => TimeSpan.Zero);

        Adopt(replica, rank: 0, ownSteps);
        Adopt(replica, rank: 1, steps: 800);

        Assert.Equal(stepsAfterwards, ledgers.ContainedSteps);
    }

    private static void Adopt(Replica replica, int rank, uint steps)
    {
        var ledger = new Ledger();
        ledger.Steps[rank] = steps;
        ledger.Received[rank] = steps;
        using IncomingPayload payload = replica.TryRent()!;
        replica.Commit(new ExchangePlan(ExchangeAction.Adopt), payload, theirs: default, ledger, own: null, evidence: default);
    }
}
