using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>Tests lies against AD-PSGD, which also has receipts, and in which the peer may make the offer.</summary>
public class LyingPeerInSwapTests() : LyingPeerSuite("ad-psgd")
{
    private static readonly WireMessage Offer =
        Frames.Request(MessageType.Offer, HostilePeer.Name, fingerprint: ParameterLayout.Flat(Answers.Length).Fingerprint);

    [Fact]
    public void A_snapshot_in_reply_to_an_offer_is_rejected() =>
        IsRejected(r => Answers.Good(r with { Type = MessageType.Fetch }), FailureKind.Protocol, "unexpected response");

    [Theory]
    [InlineData(false, "sent an acknowledgment that was corrupted in transit")]
    [InlineData(true, "could not use the parameters")]
    public void A_good_model_is_not_averaged_without_a_good_receipt(bool isComplement, string text)
    {
        using var scene = new LyingPeerFixture(Options, async peer =>
        {
            peer.Send(Answers.Good(await peer.Header()));
            byte[] receipt = await peer.ReceiveModel();
            peer.Send([.. receipt.Select(value => (byte)(isComplement ? ~value : value ^ 1))]);
            await peer.Pause(TimeSpan.FromMilliseconds(10));
        });
        scene.Fails(UpdateOutcome.Rejected, FailureKind.Checksum, text);
    }

    [Fact]
    public void A_peer_that_withholds_its_receipt_costs_one_timeout() => TimesOut("did not finish the transfer", async peer =>
    {
        peer.Send(Answers.Good(await peer.Header()));
        await peer.UntilClosed();
    });

    /// <summary>The honest offer shows that the others fail only because of their lie.</summary>
    [Theory]
    [InlineData("none", 1.5f)]
    [InlineData("NaN", 1)]
    [InlineData("damage", 1)]
    [InlineData("half a model", 1)]
    [InlineData("no receipt", 1)]
    [InlineData("wrong receipt", 1)]
    public void A_peer_that_offers_and_then_lies_changes_nothing(string lie, float expected)
    {
        byte[] model = Answers.Model(lie == "NaN" ? [.. Answers.Values[1..], float.NaN] : Answers.Values);
        model[17] ^= (byte)(lie == "damage" ? 1 : 0);
        using var scene = new LyingPeerFixture(Options, peer => peer.UntilClosed());
        scene.Attack(async peer =>
        {
            peer.Send(Frames.Of(Offer));
            Assert.Equal(MessageType.Acceptance, (await peer.Header()).Type);
            peer.Send(lie == "half a model" ? model[..200] : model);
            byte[] receipt = await peer.ReceiveModel();
            receipt[0] ^= (byte)(lie == "wrong receipt" ? 1 : 0);
            if (lie != "no receipt")
                peer.Send(receipt);
            await peer.UntilClosed();
        });

        scene.Worker.UpdateWait(scene.Values, 1);
        Assert.All(scene.Values, value => Assert.Equal(expected, value));
        if (lie != "none")
            scene.GoesOn();
    }
}
