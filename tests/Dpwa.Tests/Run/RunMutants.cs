using Dpwa.Cluster.Membership;
using Dpwa.Hosting;
using Dpwa.Methods.OneWay;
using Dpwa.Peers;
using Dpwa.Run.Ending;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.Training;
using Dpwa.Tests.Faults;
using Mono.Cecil;
using Mono.Cecil.Cil;
using static Dpwa.Tests.Faults.Mutants;

namespace Dpwa.Tests.Run;

/// <summary>Breaks one rule of the run at a time in the compiled library. The <see cref="RunChecker"/> must notice each.</summary>
internal static class RunMutants
{
    public static readonly Dictionary<string, (string Scenario, Action<ModuleDefinition> Mutate)> All = new()
    {
        ["a state transfer keeps the loser's samples"] = ("everything", module =>
            Argument(Method(module, typeof(ReplicaClock), "Combine"), "isReplaced", 0)),
        ["leaving ends the run"] = ("crash, leave", LeavingEndsTheRun),
        ["stale weights count half"] = ("sleep", module => Returns(Method(module, typeof(Staleness), "IsStale"), 0)),
        ["a copy has no grace"] = ("slow joiner", module =>
            Returns(Method(module, typeof(ModelHistory), "get_" + nameof(ModelHistory.Grace)), 0)),
        ["the schedule waits for exchanges"] = ("every 16", module => Returns(Method(module, typeof(SchedulePosition), "Remember"), null)),
        ["the lowest rank collects"] = ("NAT", module => Returns(Method(module, typeof(PeerTable), nameof(PeerTable.CountMet)), 0)),
        ["the seals of the dead count"] = ("crash at slow end", module =>
            Redirect(Method(module, typeof(EndRules), nameof(EndRules.Next)), nameof(RecordView.Live), nameof(RecordView.All))),
        ["a finished worker does not repeat its ledger"] = ("straggler", module =>
            Returns(Method(module, typeof(OneWayHost), "RepeatLastLedger"), null)),
        ["the relay counts packets without applying them"] = ("keeping relay", module =>
            Returns(Method(module, typeof(AnchorFollower), "TryReceive"), 1)),
        ["the saver does not stay for the relay"] = ("keeping relay", module =>
            Returns(Method(module, typeof(ModelSupply), nameof(ModelSupply.IsAwaited)), 0)),
        ["the last saver wins"] = ("everything", module => Returns(Method(module, typeof(ResultFile), "WriteSeal"), null)),
    };

    /// <summary>Runs the seeds against the library with a bug, and returns the first failure; null if there is none.</summary>
    public static string? FirstFailure(string mutant, int seeds) =>
        Mutants.FirstFailure(All[mutant].Mutate, typeof(RunSweep), nameof(RunSweep.FirstFailure), [All[mutant].Scenario, 1, seeds]);

    /// <summary>Makes a method read another property of the record.</summary>
    private static void Redirect(MethodDefinition method, string from, string to) =>
        method.Body.Instructions.First(Calls("get_" + from)).Operand = Method(method.Module, typeof(RecordView), "get_" + to);

    /// <summary>Inserts <c>if (heartbeats.View.Gone.Length != 0) return true;</c>.</summary>
    private static void LeavingEndsTheRun(ModuleDefinition module)
    {
        MethodDefinition isEnding = Method(module, typeof(RunWatch), "get_" + nameof(RunWatch.IsEnding));
        Instruction view = isEnding.Body.Instructions.First(Calls("get_" + nameof(Heartbeats.View))),
            goOn = Instruction.Create(OpCodes.Nop);
        After(
            isEnding,
            instruction => instruction == view,
            Instruction.Create(OpCodes.Dup),
            Instruction.Create(OpCodes.Call, Method(module, typeof(RecordView), "get_" + nameof(RecordView.Gone))),
            Instruction.Create(OpCodes.Ldlen),
            Instruction.Create(OpCodes.Brfalse, goOn),
            Instruction.Create(OpCodes.Pop),
            Instruction.Create(OpCodes.Ldc_I4_1),
            Instruction.Create(OpCodes.Ret),
            goOn);
    }
}
