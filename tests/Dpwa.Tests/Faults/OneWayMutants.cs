using Dpwa.FinalMerge;
using Dpwa.Methods;
using Dpwa.Methods.OneWay;
using Dpwa.Methods.Sparse;
using Dpwa.Policies;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Transport.Streams;
using Dpwa.Transport.Wire;
using Mono.Cecil;
using static Dpwa.Tests.Faults.Mutants;

namespace Dpwa.Tests.Faults;

/// <summary>Known bugs of the one-way methods and of the switch, each with the method whose clusters must find it.</summary>
internal static class OneWayMutants
{
    public static readonly Dictionary<string, (string Method, Action<ModuleDefinition> Mutate)> All = new()
    {
        ["a frame is not compared with its checksum"] = ("sparse", module =>
            Returns(Method(module, typeof(Frame), nameof(Frame.IsIntact)), 1)),
        ["a broadcast is delivered twice if its route changes"] = ("sparse", module =>
            Returns(Method(module, typeof(SequenceTracker), nameof(SequenceTracker.IsNew)), 1)),
        ["nobody forwards"] = ("sparse", module => Returns(Method(module, typeof(Neighbors), nameof(Neighbors.Learn)), null)),
        ["a stream that has ended still counts"] = ("sparse", module =>
            Returns(Method(module, typeof(Neighbors), nameof(Neighbors.EndSending)), null)),
        ["a received value does not reach the anchor"] = ("sparse", module =>
            Removes(Method(module, typeof(SparseGossip), nameof(SparseGossip.Receive)), nameof(WeightBlock.SetAnchor))),
        ["the residual is not pulled towards the anchor"] = ("sparse", module =>
            Removes(Method(module, typeof(SparseGossip), nameof(SparseGossip.Visit)), nameof(WeightBlock.Pull))),
        ["a visit publishes every residual"] = ("sparse", module =>
            EachResult(Method(module, typeof(TopK), nameof(TopK.Select)), "CountAbove", 0)),
        ["a change is applied twice"] = ("sparse", module =>
            Removes(Method(module, typeof(MethodRunner), "Apply"), nameof(PendingChanges.Remove))),
        ["the changes of the old model survive a load"] = ("sparse", module =>
            Removes(Method(module, typeof(MethodRunner), nameof(MethodRunner.Begin)), nameof(PendingChanges.Remove))),
        ["loaded weights are treated as a residual"] = ("sparse", module =>
            Returns(Method(module, typeof(OneWayHost), nameof(OneWayHost.WeightsLoaded)), null)),
        ["messages cross the isolation after a load"] = ("sparse", module =>
            EachResult(Method(module, typeof(PacketReceiver), "Decide"), nameof(LoadIsolation.KeepsApart), 0)),
        ["models with other initial weights are combined"] = ("sparse", module =>
            Returns(Method(module, typeof(Reconciler), nameof(Reconciler.Decide)), (int)ExchangeAction.Average)),
        ["a stale worker never copies"] = ("sparse", module =>
            Returns(Method(module, typeof(AnchorDownload), nameof(AnchorDownload.Begin)), null)),
        ["a downloaded anchor does not replace the model"] = ("sparse", module =>
            Removes(Method(module, typeof(MethodRunner), nameof(MethodRunner.Arrived)), nameof(MethodRunner.ResetAll))),
        ["the final mean ignores the residuals of peers"] = ("sparse", module =>
            Returns(Method(module, typeof(BlockMean), "SumResiduals"), null)),
        ["no change is an outlier"] = ("sparse", module =>
            Returns(Method(module, typeof(ChangeFilter), "IsUnusual"), 0)),
        ["a rejection never ends"] = ("sparse", module => Returns(Method(module, typeof(ChangeFilter), "IsHuge"), 1)),
        ["a NaN is not repaired"] = ("sparse", module =>
            Returns(Method(module, typeof(AnchorReplacement), nameof(AnchorReplacement.Recover)), 0)),
        ["the last changes are not merged"] = ("sparse", module =>
            Argument(Method(module, typeof(MethodRunner), nameof(MethodRunner.Finish)), "takesChanges", 0)),
        ["the ledger never leaves its worker"] = ("sparse", module =>
            Removes(Method(module, typeof(ReplicaLedgers), nameof(ReplicaLedgers.JoinLedgers)), "CopyFrom")),
        ["a push keeps its weight"] = ("gosgd", module =>
            EachResult(Method(module, typeof(GoSgd), "Push"), nameof(WeightBlock.SendToOne), 0)),
        ["a push goes to a peer without a stream"] = ("gosgd", module =>
            EachResult(Method(module, typeof(Publisher), "DrawPeer"), "IsConnected", 1)),
    };
}
