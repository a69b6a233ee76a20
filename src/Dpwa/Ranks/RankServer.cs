using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Ranks;

/// <summary>
/// Assigns ranks to the machines that join a run. It has no model.
/// </summary>
/// <remarks>
/// Machines may join before any worker has started. A launcher whose machine has a rendezvous address therefore runs this server
/// there, until its first worker takes over the port.
/// </remarks>
internal class RankServer : IEndpointOwner
{
    /// <summary>The name in the certificate of a rank server. It is part of the protocol.</summary>
    public const string Name = "lobby";

    /// <summary>Creates a rank server. The caller then lets the endpoint accept connections.</summary>
    /// <param name="options">The run's options.</param>
    /// <param name="host">The network.</param>
    /// <param name="isNew">true if the run has just been created.</param>
    /// <param name="isGathering">true if the machines should wait for each other.</param>
    public RankServer(DpwaOptions options, IHost host, bool isNew, bool isGathering)
        : this(Name, options, host, isNew, isGathering)
    {
    }

    protected RankServer(string name, DpwaOptions options, IHost host, bool isNew = false, bool isGathering = false)
    {
        ulong incarnation = (ulong)host.Time.GetUtcNow().UtcTicks;
        var random = new Random((int)incarnation);
        Endpoint = new(new(name, "", 0), options, new(WorkerNames.AllWorkers(options)), random, incarnation, host, WorkerLog.Of(options))
        {
            Owner = this,
        };
        Admission = new(Endpoint, isNew) { IsGathering = isGathering };
    }

    public RpcEndpoint Endpoint { get; }

    public Admission Admission { get; }

    /// <inheritdoc/>
    public virtual ValueTask AnswerAsync(Link link) => link.Message.Type switch
    {
        MessageType.GreetingRequest => link.AnswerAsync(new Greeting(Endpoint.Name)),
        MessageType.RankRequest => Admission.AnswerAsync(link),
        MessageType.RosterRequest => Admission.AnswerRosterAsync(link),
        _ => link.RefuseAsync(RefusalReason.NotReady),
    };
}
