using Dpwa.Discovery;
using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Relays;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Training;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Hosting;

/// <summary>The parts of a worker that answer requests about its model.</summary>
internal sealed record ServedModel(ParameterLayout Layout, IMethod Method, SnapshotServer Server, RelaySupply Supply);

/// <summary>Passes the messages of peers and tools to the parts of a worker. It never waits for training, nor training for it.</summary>
/// <remarks>
/// The endpoint calls this class as messages arrive. A request first passes <see cref="RefusalFor"/>, whose checks grow
/// stricter from top to bottom: a ping is always answered, whereas an exchange needs a known peer with the same run and
/// model. <see cref="AnswerAsync"/> relies on those checks wherever it assumes that a part is not null.
/// </remarks>
internal sealed class RequestHandler(
    RpcEndpoint endpoint, Heartbeats heartbeats, ReplicaLedgers ledgers, AddressGossip? addresses,
    RejectionWatch rejections, SessionSequence sessions) : IEndpointOwner
{
    private static readonly ulong Operator = NameHash.Of(WorkerAddress.Operator);

    private readonly Admission? _admission = addresses is null || endpoint.Options.ClusterKey is null ? null : new(endpoint)
    {
        Running = () => heartbeats.View.Alive.Select(peer => peer.Name).Append(endpoint.Name),
    };

    private volatile ServedModel? _model;
    private StatusForwarding? _forwarding;

    public PeerRelay PeerRelay { get; } = new(endpoint);

    /// <summary>The parts that need the layout of the model; null until it is known.</summary>
    public ServedModel? Model { get => _model; set => _model = value; }

    /// <summary>Returns the body of the answer to a status request; null to refuse those.</summary>
    public Func<StatusRequest, byte[]>? Status { get; set; }

    /// <inheritdoc/>
    public void WriteRunHeader(ref WireWriter writer)
    {
        SenderHeader header = heartbeats.Header with
        {
            Step = (ulong)ledgers.Step,
            Experiment = heartbeats.Experiments.Own?.Hash ?? 0,
            Phase = rejections.Phase,
            Rank = heartbeats.Rank,
        };
        header.WriteForWorker(ref writer);
    }

    /// <inheritdoc/>
    public void Heard(Link link)
    {
        if (link.Worker is not { } peer)
            return;
        var header = SenderHeader.Of(link);
        peer.Reached(header.Step, endpoint.Now);
        rejections.Heard(peer, header);
        if (link.Message.Type is not (MessageType.ExperimentRequest or MessageType.Experiment))
            heartbeats.Experiments.Heard(peer, header);
    }

    /// <inheritdoc/>
    public Failure? ExplainRefusal(Link link, RefusalReason reason)
    {
        if (reason == RefusalReason.OtherExperiment)
            return heartbeats.Experiments.Explain(link.Peer, SenderHeader.Of(link));
        if (reason == RefusalReason.OtherMethod && _model?.Method is { } method)
            return MethodMismatch.Explain(link, method.Name);
        return heartbeats.Header.Explain(SenderHeader.Of(link), link.PeerName);
    }

    /// <inheritdoc/>
    public void Notified(Link link) => heartbeats.Receiver.Received(link);

    /// <inheritdoc/>
    public ValueTask AnswerAsync(Link link)
    {
        ServedModel? model = _model;
        if (RefusalFor(link, model) is { } reason)
            return link.RefuseAsync(reason);

        return link.Message.Type switch
        {
            MessageType.Offer or MessageType.StreamRequest => model!.Method.AnswerAsync(link),
            MessageType.Fetch => model!.Server.AnswerAsync(link, FetchRequest.Read(link)),
            MessageType.MapRequest => MemorySharing.AnswerAsync(endpoint, link),
            MessageType.CircuitRequest or MessageType.CallBackRequest => PeerRelay.AnswerAsync(link),
            MessageType.ProfileRequest or MessageType.BlocksRequest when sessions.Current.State.Protocol is { } end =>
                end.Own.AnswerAsync(link),
            MessageType.LayoutRequest => link.AnswerAsync(new RawMessage(MessageType.Layout), model!.Layout.Encode()),
            MessageType.ManifestRequest => AnswerManifestAsync(link, model!),
            MessageType.ExperimentRequest => heartbeats.Experiments.AnswerAsync(link),
            MessageType.Ping => AnswerPingAsync(link, model),
            MessageType.GreetingRequest => link.AnswerAsync(new Greeting(endpoint.Name, ledgers.Version.Clock)),
            MessageType.AddressRequest => addresses!.AnswerAsync(link),
            MessageType.RankRequest => _admission!.AnswerAsync(link),
            MessageType.RosterRequest => _admission!.AnswerRosterAsync(link),
            MessageType.StatusRequest => AnswerStatusAsync(link),
            _ => link.RefuseAsync(RefusalReason.NotReady),
        };
    }

    /// <summary>Returns the reason to refuse the request on a link, or null.</summary>
    private RefusalReason? RefusalFor(Link link, ServedModel? model)
    {
        MessageType type = link.Message.Type;
        bool isPeer = endpoint.Peers.Find(link.Peer) is not null;
        if (type is MessageType.Ping or MessageType.GreetingRequest or MessageType.StatusRequest)
            return null;
        if (type is MessageType.RankRequest or MessageType.RosterRequest)
            return _admission is null ? RefusalReason.Unsupported : null;
        if (link.Peer == Operator && !isPeer)
            return RefusalReason.Unsupported;
        if (endpoint.IsClosing)
            return RefusalReason.Leaving;
        if (type == MessageType.AddressRequest)
            return addresses is null || !isPeer ? RefusalReason.Unsupported : null;
        if (model is null)
            return RefusalReason.NotReady;
        if (type is MessageType.LayoutRequest or MessageType.ManifestRequest or MessageType.CircuitRequest or MessageType.ExperimentRequest)
            return null;

        // This is read before the experiments are compared, because the training thread may declare its own at any time.
        bool isComparable = link.Worker is not null && heartbeats.Experiments.Own is not null;
        if (heartbeats.Receiver.Admit(link) is { } otherRun)
            return otherRun;
        if (SenderHeader.Of(link).Fingerprint != model.Layout.Fingerprint)
            return RefusalReason.OtherModel;

        // If workers find each other at run time, an unknown sender soon becomes a peer.
        if (type != MessageType.Fetch && !isPeer)
            return endpoint.Options.Discovery is null ? RefusalReason.NotAPeer : RefusalReason.Busy;
        if (type is MessageType.Offer or MessageType.StreamRequest && !isComparable)
            return RefusalReason.Busy;
        return null;
    }

    private static ValueTask AnswerManifestAsync(Link link, ServedModel model)
    {
        Manifest manifest = model.Supply.Describe();
        bool hasModel = manifest.Offer.Run > 0;
        if (!hasModel && link.Record is null)
            return link.RefuseAsync(RefusalReason.NotReady);
        return manifest.SendAsync(link);
    }

    private ValueTask AnswerPingAsync(Link link, ServedModel? model)
    {
        if (Ping.Read(link).EndsDownload)
            model?.Server.Pinned.Release(link.Peer);
        return link.AnswerAsync(new Pong(ledgers.Info));
    }

    private ValueTask AnswerStatusAsync(Link link)
    {
        var request = StatusRequest.Read(link);
        if (request.Subject != 0)
            return LazyInitializer.EnsureInitialized(ref _forwarding, () => new(endpoint)).AnswerAsync(link, request);
        if (Status is not { } status)
            return link.RefuseAsync(RefusalReason.NotReady);
        return link.AnswerAsync(new RawMessage(MessageType.Status), status(request));
    }
}
