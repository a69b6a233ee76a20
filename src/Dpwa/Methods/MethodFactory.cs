using Dpwa.Execution;
using Dpwa.Methods.AdPsgd;
using Dpwa.Methods.Auto;
using Dpwa.Methods.OneWay;
using Dpwa.Methods.Pull;
using Dpwa.Methods.Sparse;

namespace Dpwa.Methods;

/// <summary>Creates the method that the options name.</summary>
internal static class MethodFactory
{
    /// <summary>The size in bytes above which <c>auto</c> starts with sparse gossip. AD-PSGD needs several copies of the model.</summary>
    private const long LargeModel = 50_000_000;

    public static IMethod Create(MethodParts parts)
    {
        DpwaOptions options = parts.Context.Options;
        if (options.CustomMethod?.Invoke() is { } custom)
            return new OneWayHost(parts, custom);
        switch (options.Method)
        {
            case GossipMethods.Pull:
                return new PullMethod(parts);
            case GossipMethods.GoSgd:
                return new OneWayHost(parts, new GoSgd());
            case GossipMethods.Sparse:
                // Peers with 'method: auto' follow.
                parts.Heartbeats.SwitchMethod();
                return CreateSparse();
            case GossipMethods.Auto when MayUseSparse(options):
                long bytes = parts.Replica.Layout.PayloadLength;
                return new AutoMethod(parts, CreateSparse, bytes > LargeModel ? $"the model is large ({bytes / 1_000_000} MB)" : null);
            default:
                return new AdPsgdMethod(parts);
        }

        OneWayHost CreateSparse() => new(parts, new SparseGossip(), sharesAnchor: true);
    }

    /// <summary>Creates the receiving half of sparse gossip, for a relay.</summary>
    public static AnchorFollower CreateFollower(WorkerContext context) => new(context, new SparseGossip());

    /// <summary>Returns true if the method may read the snapshots of peers on the same machine from their memory.</summary>
    public static bool ReadsSharedMemory(DpwaOptions options, ParameterLayout layout) => options.Method switch
    {
        GossipMethods.Auto => options.CustomMethod is null && (layout.PayloadLength <= LargeModel || !MayUseSparse(options)),
        GossipMethods.AdPsgd or GossipMethods.Pull => true,
        _ => false,
    };

    private static bool MayUseSparse(DpwaOptions options) => !GossipMethods.OneWayConflicts(options, GossipMethods.Sparse).Any();
}
