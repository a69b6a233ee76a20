using Dpwa.FinalMerge;
using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Methods.OneWay;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Tests.Faults;
using Dpwa.Training;
using Dpwa.Transport.Rpc;
using Mono.Cecil;
using Mono.Cecil.Cil;
using static Dpwa.Tests.Faults.Mutants;

namespace Dpwa.Tests.Runs;

/// <summary>Breaks one rule of the run at a time in the compiled library. The <see cref="RunChecker"/> must notice each.</summary>
internal static class RunMutants
{
    public static readonly Dictionary<string, (string Scenario, Action<ModuleDefinition> Mutate)> All = new()
    {
        ["a state transfer keeps the loser's samples"] = ("everything", module =>
            Argument(Method(module, typeof(ReplicaLedgers), "Combine"), "isReplaced", 0)),
        ["leaving ends the run"] = ("crash, leave", LeavingEndsTheRun),
        ["stale weights count half"] = ("sleep", module =>
            Returns(Method(module, typeof(Reconciler), nameof(Reconciler.Decide)), (int)ExchangeAction.Average)),
        ["a copy has no grace"] = ("slow joiner", module =>
            Returns(Method(module, typeof(Contender), "get_" + nameof(Contender.Grace)), 0)),
        ["the schedule waits for exchanges"] = ("every 16", module => Returns(Method(module, typeof(SchedulePosition), "Remember"), null)),
        ["a peer relay connects nobody"] = ("NAT, own data", module =>
            Returns(Method(module, typeof(Dialer), "set_ThroughPeerRelay"), null)),
        ["one peer's messages are dropped in silence"] = ("equal", DropsMessagesOfOnePeer),
        ["one peer's residual is dropped in silence"] = ("equal", DropsResidualOfOnePeer),
        ["the summary hides unsent updates"] = ("crash, leave", module =>
            Returns(Method(module, typeof(OneWayHost), "get_" + nameof(OneWayHost.UnsentStepsAtFault)), 0)),
        ["the relay counts packets without applying them"] = ("keeping relay", module =>
            Returns(Method(module, typeof(AnchorFollower), "TryReceive"), 1)),
        ["the saver does not stay for the relay"] = ("keeping relay", module =>
            Returns(Method(module, typeof(FinalOffer), nameof(FinalOffer.IsAwaited)), 0)),
        ["a packet brings its sender's whole ledger"] = ("relay down", module =>
            Returns(Method(module, typeof(ReplicaLedgers), "get_" + nameof(ReplicaLedgers.IsSparse)), 0)),
        ["one packet stands for a whole outage"] = ("offline, about worth a copy", module =>
            Returns(Method(module, typeof(Backlog), nameof(Backlog.Publish)), null)),
        ["nobody repeats lost samples"] = ("flapping link", module => Returns(Method(module, typeof(GapRepair), "Request"), null)),
        ["every gap is worth a copy"] = ("flapping link", module =>
            Returns(Method(module, typeof(Reconciler), "HasFailedAgain"), 0)),
        ["the last saver wins"] = ("late saver", module => Returns(Method(module, typeof(ResultFile), "Write"), null)),
    };

    /// <summary>Runs the seeds against the library with a bug, and returns the first failure; null if there is none.</summary>
    public static string? FirstFailure(string mutant, int seeds) =>
        Mutants.FirstFailure(All[mutant].Mutate, typeof(RunSweep), nameof(RunSweep.FirstFailure), [All[mutant].Scenario, 1, seeds]);

    /// <summary>Inserts <c>if (peer == "w2") return true;</c>.</summary>
    private static void DropsMessagesOfOnePeer(ModuleDefinition module) => IfSecondWorker(
        Method(module, typeof(MethodRunner), "TryReceive"), [Instruction.Create(OpCodes.Ldarg_1)]);

    /// <summary>Inserts <c>if (Name == "w2") return Task.FromResult(true);</c>.</summary>
    private static void DropsResidualOfOnePeer(ModuleDefinition module) => IfSecondWorker(
        Method(module, typeof(Contributor), nameof(Contributor.TryFetchBlocksAsync)),
        [Instruction.Create(OpCodes.Ldarg_0), Instruction.Create(OpCodes.Call, Method(module, typeof(Contributor), "get_Name"))],
        Instruction.Create(OpCodes.Call, module.ImportReference(new Func<bool, Task<bool>>(Task.FromResult).Method)));

    private static void IfSecondWorker(MethodDefinition method, Instruction[] loadName, params Instruction[] wrapTrue)
    {
        Instruction first = method.Body.Instructions[0];
        Instruction[] prefix =
        [
            .. loadName,
            Instruction.Create(OpCodes.Ldstr, "w2"),
            Instruction.Create(OpCodes.Call, method.Module.ImportReference(typeof(string).GetMethod("op_Equality"))),
            Instruction.Create(OpCodes.Brfalse, first),
            Instruction.Create(OpCodes.Ldc_I4_1),
            .. wrapTrue,
            Instruction.Create(OpCodes.Ret),
        ];
        Array.ForEach(prefix, instruction => method.Body.GetILProcessor().InsertBefore(first, instruction));
    }

    /// <summary>Inserts <c>if (heartbeats.View.Gone.Length != 0) return true;</c>.</summary>
    private static void LeavingEndsTheRun(ModuleDefinition module)
    {
        MethodDefinition isEnding = Method(module, typeof(EndWatch), "get_" + nameof(EndWatch.IsEnding));
        Instruction view = isEnding.Body.Instructions.First(Calls("get_" + nameof(Heartbeats.View))),
            goOn = Instruction.Create(OpCodes.Nop);
        After(
            isEnding,
            instruction => instruction == view,
            Instruction.Create(OpCodes.Dup),
            Instruction.Create(OpCodes.Call, Method(module, typeof(MembershipSnapshot), "get_" + nameof(MembershipSnapshot.Gone))),
            Instruction.Create(OpCodes.Ldlen),
            Instruction.Create(OpCodes.Brfalse, goOn),
            Instruction.Create(OpCodes.Pop),
            Instruction.Create(OpCodes.Ldc_I4_1),
            Instruction.Create(OpCodes.Ret),
            goOn);
    }
}
