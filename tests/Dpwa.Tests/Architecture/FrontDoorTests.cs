using Dpwa.Hosting;
using Mono.Cecil;

namespace Dpwa.Tests.Architecture;

/// <summary>Lists the internal types of the engine that its three callers may use, and checks that on the compiled assemblies.</summary>
public sealed class FrontDoorTests : IDisposable
{
    /// <summary>The objects through which a caller reaches a worker. All its other parts are private.</summary>
    private static readonly string[] Door = ["Worker", "TrainingView", "ProgramState", "WorkerCheckpoints", "BatchQueue"];

    /// <summary>The values and enums that go in and come out. Most are structures of <c>dpwa.h</c>.</summary>
    private static readonly string[] Values =
    [
        "StepInput", "ScalingMode", "Slope", "StepReport",
        "PlanRequest", "DataKind", "LengthUnit", "DrawnBatch",
        "Fingerprint", "FingerprintKind", "DataField", "DataHashes", "StableHash", "ProgramPart",
        "ListedTensor", "TensorKind", "PlanLength",
    ];

    /// <summary>The functions that both languages need, and that know no worker.</summary>
    private static readonly string[] Functions =
        ["TensorSelection", "Permutation", "SchedulePace", "ScheduleEnd", "WeightsFile", "EnvironmentOptions", "Wording"];

    /// <summary>The types with which a binding stages a model on a GPU in the background.</summary>
    private static readonly string[] Devices = ["IDeviceQueue", "DeviceTransfer", "TransferAction"];

    private readonly ModuleDefinition _engine = ModuleDefinition.ReadModule(typeof(DpwaConnection).Assembly.Location);

    [Fact]
    public void The_C_interface_uses_only_the_listed_types()
    {
        string[] texts = ["CheckpointState", "WorkerStatus", "Evaluation", "ConfigurationReader"];
        string[] process = ["OpenSockets", "SingleLogger"];
        AssertSame([.. Door, .. Values, .. Functions, .. texts, .. Devices, .. process], InternalTypesUsedBy("Dpwa.Native"));
    }

    /// <summary>Python's programs have their own checkpoint format, log and readers, which TorchSharp gets from the engine.</summary>
    [Fact]
    public void TorchSharp_uses_only_the_listed_types()
    {
        string[] files = ["CheckpointFile", "StoredTensor", "StoredType", "LiveTensor", "CopyElements"];
        string[] messages = ["LogMessages", "StandardError", "Words"];
        string[] others = ["StreamShare`1", "Memfd"];
        AssertSame(
            [.. Door, .. Values, .. Functions, .. Devices, .. files, .. messages, .. others], InternalTypesUsedBy("Dpwa.TorchSharp"));
    }

    [Fact]
    public void The_connection_uses_only_the_listed_types() => AssertSame(
        ["Worker", "TrainingView", "PlanRequest", "DataKind", "ScalingMode", "Slope", "FlatVector", "EndRequest"],
        InternalAmong(Signatures.TypesIn(_engine.GetType(typeof(DpwaConnection).FullName))));

    [Fact]
    public void The_door_hands_out_no_other_part_of_a_worker()
    {
        IEnumerable<MethodDefinition> methods = _engine.Types.Where(type => Door.Contains(type.Name))
            .SelectMany(type => type.Methods)
            .Where(method => !method.IsPrivate);
        IEnumerable<string> returned = InternalAmong(methods.SelectMany(method => Signatures.TypesInReference(method.ReturnType)));
        Assert.Contains(nameof(StepReport), returned);
        Assert.Empty(returned.Except([.. Door, .. Values, "CheckpointState", "WorkerStatus", "FlatVector", "RecordedStep"]));
    }

    public void Dispose() => _engine.Dispose();

    private static void AssertSame(string[] listed, IEnumerable<string> used)
    {
        Assert.Empty(used.Except(listed));
        Assert.Empty(listed.Except(used));
    }

    private string[] InternalTypesUsedBy(string assembly)
    {
        using var caller = ModuleDefinition.ReadModule(Path.Combine(AppContext.BaseDirectory, $"{assembly}.dll"));
        return InternalAmong(caller.GetTypeReferences().Select(type => type.FullName));
    }

    private string[] InternalAmong(IEnumerable<string> names) =>
        [.. names.Select(_engine.GetType).Where(type => type is { IsPublic: false, IsNestedPublic: false }).Select(type => type.Name)];
}
