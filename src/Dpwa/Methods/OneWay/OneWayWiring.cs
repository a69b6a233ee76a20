using Dpwa.Execution;
using Dpwa.Policies;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Transport;

namespace Dpwa.Methods.OneWay;

/// <summary>Wires the parts that run a <see cref="OneWayMethod"/>. It decides nothing.</summary>
internal static class OneWayWiring
{
    /// <param name="parts">The parts of the worker.</param>
    /// <param name="method">The method.</param>
    /// <param name="kind">Its kind.</param>
    public static OneWayHost Create(MethodParts parts, OneWayMethod method, MethodKind kind)
    {
        // If all workers have nearly the same anchor, the final merge needs only their residuals, and a copy can come from several.
        bool sharesAnchor = kind == MethodKind.Sparse;
        WorkerContext context = parts.Context;
        Replica replica = parts.Replica;
        ReplicaLedgers ledgers = parts.Ledgers;
        WorkerPolicies policies = parts.Policies;
        LiveModel live = parts.Live;
        ledgers.Method = kind;

        var publisher = new Publisher(context, ledgers, policies, live, parts.Contacts);
        var runner = new MethodRunner(context, replica, policies, publisher, method, sharesAnchor);
        var staging = new BlockStaging(context, policies, live, runner);
        var presence = new PeerPresence(context, parts.Heartbeats, ledgers, runner, sharesAnchor);
        var copies = new CopyDecision(context, ledgers, parts.Comparison);
        var download = new AnchorDownload(
            context, replica, ledgers, parts.Comparison, parts.Transfer, parts.Decisions, parts.Results, parts.Handover, runner,
            sharesAnchor);
        var receiver = new PacketReceiver(
            context, ledgers, policies, parts.Decisions, parts.Results, runner, publisher, download, copies, presence);

        var owner = new StreamOwner(method.Name, receiver.Receive, parts.Contacts);
        var streams = new OneWayStreams(context, runner, presence, () => parts.CreateStreams(owner), sharesAnchor);
        var replacement = new AnchorReplacement(
            context, parts.Heartbeats, replica, live, policies, runner, staging, download, copies, presence, streams);
        var end = new OneWayEnd(
            context, parts.Heartbeats, replica, live, runner, staging, download, replacement, presence, streams, sharesAnchor);

        long weights = replica.Layout.ElementsOf(TensorRole.Parameter);
        return new OneWayHost(
            context, ledgers, live, parts.Decisions, parts.Results, parts.Steps, runner, staging, download, replacement, copies, presence,
            streams, end)
        {
            Name = method.Name,
            Join = new MethodJoin(download.CopyAsync, peer => method.RequiresCommonModel && copies.CatchesUpWith(peer)),
            Advice = sharesAnchor ? new LinkAdvice(context, parts.Heartbeats, policies, weights) : null,
        };
    }
}
