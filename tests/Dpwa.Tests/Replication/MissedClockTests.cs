using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;

namespace Dpwa.Tests.Replication;

/// <summary>Tests the allowance that lost packets give a peer in the outlier check of the final merge.</summary>
public sealed class MissedClockTests
{
    private const int Workers = 2;
    private const int Peer = 1;

    private readonly ReplicaLedgers _ledgers = new(counter: 0) { Method = MethodKind.Sparse };
    private readonly Ledger _ofPeer = new();

    [Fact]
    public void Each_step_that_arrives_makes_up_for_a_lost_one()
    {
        Receive(lost: 21, arrived: 1);
        Assert.Equal(20.0 / Workers, _ledgers.MissedClock);

        Receive(lost: 0, arrived: 20);
        Assert.Equal(0, _ledgers.MissedClock);
    }

    [Fact]
    public void A_slow_receiver_does_not_add_up_its_losses_over_the_run()
    {
        for (int packet = 0; packet < 1000; packet++)
            Receive(lost: 3, arrived: 1);

        Assert.Equal(32, _ledgers.MissedClock);
    }

    [Fact]
    public void An_outlier_among_the_packets_ends_the_allowance()
    {
        Receive(lost: 50, arrived: 1);
        _ledgers.Distrust(Peer);

        Assert.Equal(0, _ledgers.MissedClock);
    }

    [Fact]
    public void The_next_training_begins_without_an_allowance()
    {
        Receive(lost: 50, arrived: 1);
        _ledgers.Synced(isReplaced: true);

        Assert.Equal(0, _ledgers.MissedClock);
    }

    /// <summary>Receives a packet that stands for the peer's latest steps, after the packets of some earlier ones were lost.</summary>
    private void Receive(uint lost, uint arrived)
    {
        _ofPeer.Steps[Peer] += lost + arrived;
        _ledgers.Received(new ModelInfo { NewSteps = (Peer, arrived) }, _ofPeer, Workers);
    }
}
