using System.Text;
using Dpwa.Membership;
using Dpwa.Protocol;
using Dpwa.Rendezvous;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Runtime;

/// <summary>Passes the messages of peers and tools to the parts of a worker. It never waits for training, nor training for it.</summary>
internal sealed class RequestHandler(RpcEndpoint endpoint, Heartbeats heartbeats, ReplicaClock clock, AddressGossip? addresses)
    : IEndpointOwner
{
    private static readonly ulong Operator = MessageHeader.IdOf(WorkerAddress.Operator);

    private readonly Admission? _admission = addresses is null || endpoint.Options.ClusterKey is null ? null : new(endpoint)
    {
        Running = () => heartbeats.View.Live.Where(peer => peer.Heartbeat > 0).Select(peer => peer.Name).Append(endpoint.Name),
    };

    private volatile ModelParts? _model;
    private StatusForwarding? _forwarding;

    /// <summary>The parts that need the layout of the model; null until it is known.</summary>
    public ModelParts? Model { get => _model; set => _model = value; }

    /// <summary>Returns the body of the answer to a status request; null to refuse those.</summary>
    public Func<MessageHeader, byte[]>? Status { get; set; }

    /// <inheritdoc/>
    public MessageHeader Stamp(in MessageHeader message) => heartbeats.Stamp(clock.Stamp(message));

    /// <inheritdoc/>
    public void Notified(Link link) => heartbeats.Received(link);

    /// <inheritdoc/>
    public ValueTask AnswerAsync(Link link)
    {
        (MessageHeader request, ModelParts? model) = (link.Theirs, _model);
        if (RefusalFor(request, model) is { } reason)
            return link.RefuseAsync(reason);
        return request.Type switch
        {
            MessageType.Offer or MessageType.StreamRequest => model!.Method.AnswerAsync(link),
            MessageType.Fetch => AnswerFetchAsync(link, model!),
            MessageType.MapRequest => MemorySharing.AnswerAsync(endpoint, link),
            MessageType.Ping when request.Flags == MessageHeader.Schedules => model!.Parts.Schedules.AnswerAsync(link),
            MessageType.Ping => AnswerPingAsync(link, model),
            MessageType.LayoutRequest =>
                link.AnswerAsync(endpoint.Message(MessageType.Layout, link.Peer), model!.Parts.Replica.Layout.Encode()),
            MessageType.AddressRequest => addresses!.AnswerAsync(link),
            MessageType.RankRequest => _admission!.AnswerAsync(link),
            MessageType.StatusRequest when request.Subject != 0 =>
                LazyInitializer.EnsureInitialized(ref _forwarding, () => new(endpoint)).AnswerAsync(link),
            MessageType.StatusRequest when Status is { } status =>
                link.AnswerAsync(endpoint.Message(MessageType.Status, link.Peer), status(request)),
            MessageType.SealRequest when model!.End is { } end => end.Seals.AnswerAsync(link),
            _ => link.RefuseAsync(RefusalReason.NotReady),
        };
    }

    /// <summary>Returns the reason to refuse a request, or null.</summary>
    private RefusalReason? RefusalFor(in MessageHeader request, ModelParts? model)
    {
        bool isPeer = endpoint.Peers.Find(request.Sender) is not null;
        if (request is { Type: MessageType.Ping, Flags: not MessageHeader.Schedules } or { Type: MessageType.StatusRequest })
            return null;
        if (request.Type == MessageType.RankRequest)
            return _admission is null ? RefusalReason.Unsupported : null;
        if (request.Sender == Operator && !isPeer)
            return RefusalReason.Unsupported;
        if (endpoint.IsClosing)
            return RefusalReason.Leaving;
        if (request.Type == MessageType.AddressRequest)
            return addresses is null || !isPeer ? RefusalReason.Unsupported : null;
        if (model is null)
            return RefusalReason.NotReady;
        if (request.Type == MessageType.LayoutRequest)
            return null;
        if (heartbeats.Admit(request) is { } otherRun)
            return otherRun;
        if (request.Fingerprint != model.Parts.Replica.Layout.Fingerprint)
            return RefusalReason.OtherModel;

        // If workers find each other at run time, an unknown sender soon becomes a peer.
        if (request.Type != MessageType.Fetch && !isPeer)
            return endpoint.Options.Discovery is null ? RefusalReason.NotAPeer : RefusalReason.Busy;
        bool wantsLastModel = request is { Type: MessageType.Fetch, Flags: MessageHeader.Final, Sequence: 0 };
        return wantsLastModel && heartbeats.View.Self.Stage is not (RunStage.Finished or RunStage.Ready) ? RefusalReason.NotReady : null;
    }

    private static ValueTask AnswerFetchAsync(Link link, ModelParts model)
    {
        if (link.Theirs.Flags == MessageHeader.Final)
            model.End?.WasCollected = true;
        return model.Parts.Server.AnswerAsync(link);
    }

    private ValueTask AnswerPingAsync(Link link, ModelParts? model)
    {
        if (link.Theirs.Flags == MessageHeader.Copy)
            model?.Parts.Server.Frozen.Release(link.Peer);
        return link.AnswerAsync(endpoint.Message(MessageType.Pong, link.Peer), Encoding.UTF8.GetBytes(endpoint.Name));
    }
}
