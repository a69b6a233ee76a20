using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Hosting;

/// <summary>Offers a worker's model to a relay that keeps the run, and to <c>dpwa pull</c>. Both fetch it themselves.</summary>
/// <remarks>
/// An <i>offer</i> is a short description of a model, from which the relay can tell whether it supersedes the one that it
/// keeps. During training, a worker offers its current model. After the merge, the saver makes a
/// <see cref="FinalOffer"/> instead. Requests read the offer concurrently with the training thread.
/// </remarks>
internal sealed class RelaySupply(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, Replica replica, LiveModel live, Handover handover,
    SessionSequence sessions)
{
    /// <summary>The model that this worker can give out now; <c>default</c> if it has none that is worth keeping.</summary>
    public ModelOffer Offer
    {
        get
        {
            if (Final?.Offer is { } final)
                return final;
            if (replica.Newest is null || replica.Ledgers.Version.IsIncomplete)
                return default;
            return new ModelOffer(heartbeats.Id.Number, replica.Ledgers.ContainedSteps);
        }
    }

    private FinalOffer? Final => sessions.Current.Ended?.Offer;

    /// <summary>Returns the description of the <see cref="Offer"/>, which a relay reads before it downloads the model.</summary>
    public Manifest Describe()
    {
        ModelOffer offer = Offer;
        Snapshot? final = offer.IsMerged ? Final?.Weights : null;
        RunDescription run = handover.Describe();
        MembershipMessage counts = run.Members;
        StopRequest? stop = heartbeats.View.Stop;
        if (offer.IsFinal && counts.Entries is [var (first, _), ..])
            counts = counts with { Entries = [(first with { Announced = Final?.Model }, 0), .. counts.Entries.Skip(1)], Stop = stop };
        else if (offer.IsMerged && stop is { Suspends: true })
            counts = counts with { Stop = stop };

        return new(offer, final?.Sequence ?? 0, live.InfiniteTensor ?? "", replica.Layout, run with { Members = counts });
    }

    /// <summary>Tells the relay of a checkpoint now, because it reads a manifest only once in each of its intervals.</summary>
    public void SendMainState()
    {
        if (context.Peers.Relay is not { Keeps: true } relay)
            return;
        byte[] record = MembershipFormat.Encode(new([], null, null) { MainState = heartbeats.View.MainState });
        context.RunInBackground(
            () => transport.GetAsync(relay.Record, new RawMessage(MessageType.MainStateRequest, record), maxBody: 0).AsTask());
    }
}
