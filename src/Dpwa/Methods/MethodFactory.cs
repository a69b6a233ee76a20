using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Methods.AdPsgd;
using Dpwa.Methods.OneWay;
using Dpwa.Methods.Pairwise;
using Dpwa.Methods.Pull;
using Dpwa.Methods.Sparse;
using Dpwa.Reconciliation;

namespace Dpwa.Methods;

/// <summary>Creates the method that the options name.</summary>
/// <remarks>
/// All workers of a run must use the same method. With <c>method: auto</c>, a worker therefore only votes for AD-PSGD or
/// sparse gossip at first, and the method is created later with <see cref="Create"/>. A worker whose options fix one of the
/// two announces that, so that the others follow.
/// </remarks>
internal static class MethodFactory
{
    /// <summary>Creates the method if the options determine it. Otherwise, proposes one to the peers, and returns null.</summary>
    public static IMethod? CreateOrPropose(MethodParts parts)
    {
        DpwaOptions options = parts.Context.Options;
        OneWayMethod? oneWay = options.Method == GossipMethods.GoSgd ? new GoSgd() : options.CustomMethod?.Invoke();
        if (oneWay is not null || options.Method == GossipMethods.Pull)
        {
            parts.Heartbeats.Identity.FixMethod(default);
            return oneWay is null ? CreatePull(parts) : OneWayWiring.Create(parts, oneWay, KindOf(oneWay));
        }

        if (options.Method != GossipMethods.Auto || !MethodChoice.MayUseSparse(options))
            return Create(parts, options.Method == GossipMethods.Sparse);
        bool prefersSparse = MethodChoice.PrefersSparse(options, parts.Replica.Layout.PayloadLength);
        parts.Heartbeats.Identity.CountVote(MethodVote.Proposed(prefersSparse, parts.Heartbeats.Rank));
        return null;
    }

    /// <summary>Creates AD-PSGD or sparse gossip, which peers with <c>method: auto</c> then follow.</summary>
    public static IMethod Create(MethodParts parts, bool isSparse)
    {
        parts.Heartbeats.Identity.FixMethod(MethodVote.Fixed(isSparse));
        if (!isSparse)
            return CreateAdPsgd(parts);
        return OneWayWiring.Create(parts, new SparseGossip(parts.Replica.Layout.Elements, parts.Beta1Phase), MethodKind.Sparse);
    }

    /// <summary>Creates the receiving half of sparse gossip, for a relay.</summary>
    /// <remarks>It does not know the model yet, so its filter adapts as quickly as that of the workers of a small one.</remarks>
    public static AnchorFollower CreateFollower(WorkerContext context) => new(context, new SparseGossip(modelSize: 0));

    /// <summary>Returns true if the method may read the snapshots of peers on the same machine from their memory.</summary>
    public static bool ReadsSharedMemory(DpwaOptions options, ParameterLayout layout) => options.Method switch
    {
        GossipMethods.Auto => options.CustomMethod is null && !MethodChoice.PrefersSparse(options, layout.PayloadLength),
        GossipMethods.AdPsgd or GossipMethods.Pull => true,
        _ => false,
    };

    /// <summary>Returns a worker's upload in a step if no link limits it; null for a custom method.</summary>
    /// <remarks>For the methods that send whole models, it is an upper bound, because a busy peer refuses an exchange.</remarks>
    public static double? EstimateBytesPerStep(string method, ParameterLayout layout, int workers) => method switch
    {
        GossipMethods.Sparse => (workers - 1) * EstimateSparsePacket(layout, workers),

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

    private static MethodKind KindOf(OneWayMethod method)
    {
        if (method is GoSgd)
            return MethodKind.Averaging;
        return method.RequiresCommonModel ? MethodKind.CommonModel : MethodKind.AnyLag;
    }

    private static AdPsgdMethod CreateAdPsgd(MethodParts parts)
    {
        parts.Transport.Pool.ExchangesAreMutual = true;
        var swaps = new ModelSwap(
            parts.Context, parts.Transport, parts.Replica, parts.History, parts.Policies, parts.Comparison, parts.Decisions, parts.Results,
            parts.Entry, new SwapTimes(parts.Context, parts.Policies));
        return new AdPsgdMethod(
            parts.Context, parts.Replica, parts.Live, parts.Policies, parts.Decisions, parts.Results, parts.Steps, swaps,
            CreateExchange(parts, swaps), CreateCatchUp(parts));
    }

    private static PullMethod CreatePull(MethodParts parts)
    {
        // Each peer gets the snapshot of the step in which it asks.
        parts.Server.MaxVersions = int.MaxValue;
        parts.History.Method = MethodKind.AnyLag;
        return new PullMethod(
            parts.Context, parts.Transport, parts.Replica, parts.Live, parts.Comparison, parts.Decisions, parts.Results, parts.Steps,
            CreateCatchUp(parts), pull => CreateExchange(parts, pull));
    }

    private static SnapshotCatchUp CreateCatchUp(MethodParts parts) =>
        new(parts.Context, parts.History, parts.Transfer, parts.Decisions, parts.Results, parts.Entry);

    private static StepExchange CreateExchange(MethodParts parts, IExchange method) =>
        new(parts.Context, parts.Transport, method, parts.Contacts, parts.ExchangeEnded);
}
