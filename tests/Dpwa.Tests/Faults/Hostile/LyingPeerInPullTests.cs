using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>Tests lies against the original's pull. A late join and the final merge fetch a model in the same way.</summary>
public class LyingPeerInPullTests() : LyingPeerSuite("dpwa")
{
    [Fact]
    public void A_snapshot_without_a_model_is_rejected() =>
        IsRejected(
            r => Frames.Of(Frames.Reply(r, MessageType.Snapshot, HostilePeer.Name)), FailureKind.Protocol, "announced a body of 0 bytes");

    /// <summary>In the Python library dpwa, negative losses led to extrapolation instead of averaging.</summary>
    [Theory]
    [InlineData("loss", 0, -1)]
    [InlineData("loss", 0, double.NaN)]
    [InlineData("constant", 0.5, -1)]
    [InlineData("constant", 0.5, double.PositiveInfinity)]
    public void An_impossible_loss_is_rejected_where_losses_count(string interpolation, double threshold, double loss) => IsRejected(
        r => Answers.Snapshot(r, h => h with { Loss = loss }),
        FailureKind.BadState,
        "loss",
        Options with { Interpolation = interpolation, DivergenceThreshold = threshold });

    [Theory]
    [InlineData("constant", -1)]
    [InlineData("clock", double.NaN)]
    public void Any_loss_is_accepted_where_losses_do_not_count(string interpolation, double loss)
    {
        using var scene = new LyingPeerFixture(
            Options with { Interpolation = interpolation }, Always(r => Answers.Snapshot(r, h => h with { Loss = loss })));
        UpdateResult result = scene.Step();
        Assert.Equal((UpdateOutcome.Averaged, loss), (result.Outcome, result.PeerLoss));
    }
}
