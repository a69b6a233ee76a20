using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Methods.AdPsgd;
using Dpwa.Methods.OneWay;
using Dpwa.Methods.Pairwise;
using Dpwa.Methods.Pull;
using Dpwa.Methods.Sparse;
using Dpwa.Policies;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Training;
using Dpwa.Transport;

namespace Dpwa.Methods;

/// <summary>Creates the method that the options name, and wires its parts.</summary>
internal static class MethodFactory
{
    public static IMethod Create(MethodParts parts)
    {
        DpwaOptions options = parts.Context.Options;
        if (options.CustomMethod?.Invoke() is { } custom)
            return CreateOneWay(parts, custom, custom.RequiresCommonModel ? MethodKind.CommonModel : MethodKind.AnyLag);

        return GossipMethods.Resolve(options, parts.Replica.Layout.PayloadLength) switch
        {
            GossipMethods.Sparse => CreateSparse(parts),
            GossipMethods.GoSgd => CreateOneWay(parts, new GoSgd(), MethodKind.Averaging),
            GossipMethods.Pull => CreatePull(parts),
            _ => CreateAdPsgd(parts),
        };
    }

    /// <summary>Creates the receiving half of sparse gossip, for a relay.</summary>
    /// <remarks>It does not know the model yet, so its filter adapts as quickly as that of the workers of a small one.</remarks>
    public static AnchorFollower CreateFollower(WorkerContext context) => new(context, new SparseGossip(modelSize: 0));

    /// <summary>Returns true if the method may read the snapshots of peers on the same machine from their memory.</summary>
    public static bool ReadsSharedMemory(DpwaOptions options, ParameterLayout layout) =>
        options.CustomMethod is null && GossipMethods.Resolve(options, layout.PayloadLength) is GossipMethods.AdPsgd or GossipMethods.Pull;

    /// <summary>Returns the size of a worker's messages in a step, each once, if no link limits it; null for a custom method.</summary>
    /// <remarks>For the methods that send whole models, it is an upper bound, because a busy peer refuses an exchange.</remarks>
    public static double? EstimateMessageBytes(string method, ParameterLayout layout, int workers) => method switch
    {
        GossipMethods.Sparse => EstimateSparsePacket(layout, workers),

        // A worker offers one swap in each step, and gets one offer on average.
        GossipMethods.AdPsgd => 2.0 * layout.PayloadLength,
        GossipMethods.GoSgd or GossipMethods.Pull => layout.PayloadLength,
        _ => null,
    };

    private static double EstimateSparsePacket(ParameterLayout layout, int workers)
    {
        var sparse = new SparseGossip(layout.Elements);
        return PacketFormat.UsualStatusBytes(workers) + layout.Tensors.Sum(tensor => sparse.EstimateBytesPerStep(tensor, workers));
    }

    private static OneWayHost CreateSparse(MethodParts parts)
    {
        parts.Heartbeats.OwnHeader.Method = AnnouncedMethod.Sparse;
        Func<RecipeScaling> scaling = parts.Scaling;
        var method = new SparseGossip(parts.Replica.Layout.Elements, () => scaling().Beta1Phase)
        {
            IntervalOfLink = () => scaling().Link.VisitInterval,
            LeadOfLink = () => scaling().Lead,
        };
        OneWayHost host = CreateOneWay(parts, method, MethodKind.Sparse);
        host.Runner.Budgeted = bytesPerWeight => scaling().Link.Record(bytesPerWeight / SparseGossip.UsualBytesPerValue);
        return host;
    }

    private static OneWayHost CreateOneWay(MethodParts parts, OneWayMethod method, MethodKind kind)
    {
        // If all workers have nearly the same anchor, the final merge needs only their residuals, and a copy can come from several.
        bool sharesAnchor = kind == MethodKind.Sparse;
        WorkerContext context = parts.Context;
        Replica replica = parts.Replica;
        ReplicaLedgers ledgers = parts.Ledgers;
        WorkerPolicies policies = parts.Policies;
        LiveModel live = parts.Live;
        ledgers.Method = kind;

        var publisher = new Publisher(context, ledgers, policies, live, parts.Contacts, new CopyPriority(parts.Server.Pinned))
        {
            Uploaded = sharesAnchor ? parts.Heartbeats.CountUpload : null,
        };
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
            Advice = sharesAnchor ? new LinkAdvice(context, parts.Heartbeats, policies, parts.Server.Pinned, weights) : null,
        };
    }

    private static AdPsgdMethod CreateAdPsgd(MethodParts parts)
    {
        parts.Heartbeats.OwnHeader.Method = AnnouncedMethod.AdPsgd;
        parts.Transport.Pool.ExchangesAreMutual = true;
        var swaps = new SnapshotSwap(
            parts.Context, parts.Transport, parts.Replica, parts.Ledgers, parts.Policies, parts.Comparison, parts.Decisions, parts.Results,
            parts.Handover, new SwapTimes(parts.Context, parts.Policies));
        return new AdPsgdMethod(
            parts.Context, parts.Replica, parts.Live, parts.Policies, parts.Decisions, parts.Results, parts.Steps, swaps,
            CreateExchange(parts, swaps), CreateCatchUp(parts));
    }

    private static PullMethod CreatePull(MethodParts parts)
    {
        // Each peer gets the snapshot of the step in which it asks.
        parts.Server.MaxVersions = int.MaxValue;
        parts.Ledgers.Method = MethodKind.AnyLag;
        return new PullMethod(
            parts.Context, parts.Transport, parts.Replica, parts.Live, parts.Comparison, parts.Decisions, parts.Results, parts.Steps,
            CreateCatchUp(parts), pull => CreateExchange(parts, pull));
    }

    private static SnapshotCatchUp CreateCatchUp(MethodParts parts) =>
        new(parts.Context, parts.Ledgers, parts.Transfer, parts.Decisions, parts.Results, parts.Handover);

    private static StepExchange CreateExchange(MethodParts parts, IExchange method) =>
        new(parts.Context, parts.Transport, method, parts.Contacts, parts.ExchangeEnded);
}
