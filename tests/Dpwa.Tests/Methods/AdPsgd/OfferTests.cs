using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.AdPsgd;

/// <summary>Tests AD-PSGD, in which an exchange changes the model of the worker that is asked.</summary>
public class OfferTests
{
    private readonly float[][] _models = [[0], [1]];

    [Fact]
    public void Gossip_averaging_moves_both_halfway_and_keeps_concurrent_updates()
    {
        using var mesh = VirtualMesh.Published(_models);
        mesh.Workers[0].UpdateSend(_models[0], 1);
        mesh.Cluster.Run(VirtualMesh.Batch);
        _models[0][0] += 8;
        _models[1][0] += 4;

        UpdateResult asker = mesh.Workers[0].UpdateWait(_models[0], 1), asked = mesh.Workers[1].UpdateWait(_models[1], 1);

        Assert.Equal((UpdateOutcome.Averaged, "w2", 0.5), (asker.Outcome, asker.Peer, asker.Factor));
        Assert.Equal((UpdateOutcome.Averaged, "w1", 0.5), (asked.Outcome, asked.Peer, asked.Factor));
        Assert.Equal([[8.5f], [4.5f]], _models);
        mesh.AssertNothingIsLeased();
    }

    /// <summary>
    /// The trainer of w2 hangs, evaluates or has finished. Its shared state still takes part in exchanges, and does not
    /// pull others back to an old model.
    /// </summary>
    [Fact]
    public void A_worker_with_an_idle_trainer_serves_its_updated_shared_state()
    {
        using var mesh = VirtualMesh.Published(_models);
        mesh.Step(0, _models[0]);
        Assert.Equal(0.5f, _models[0][0]);
        _models[0][0]++;
        mesh.Workers[0].UpdateWait(_models[0], 1);

        // The shared state of w2 is now 0.5, not its initial value of 1.
        mesh.Step(0, _models[0]);
        mesh.Workers[1].UpdateWait(_models[1], 1);

        Assert.Equal([[1], [1]], _models);
        mesh.AssertNothingIsLeased();
    }
}
