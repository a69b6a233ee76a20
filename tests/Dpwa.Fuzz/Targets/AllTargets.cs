using Dpwa.Fuzz.Targets.Files;
using Dpwa.Fuzz.Targets.Joining;
using Dpwa.Fuzz.Targets.OneWay;
using Dpwa.Fuzz.Targets.Run;
using Dpwa.Fuzz.Targets.Sessions;

namespace Dpwa.Fuzz.Targets;

/// <summary>All code that reads untrusted data.</summary>
internal static class AllTargets
{
    public static IReadOnlyList<FuzzTarget> All { get; } =
    [
        new SessionTarget(),
        new StreamTarget(),
        new SparseMessageTarget(),
        new ConfigurationTarget(),
        new CheckpointTarget(),
        new TokenTarget(),
        new AddressListTarget(),
        new RecordTarget(),
        new LedgerTarget(),
        new ManifestTarget(),
        new ResidualTarget(),
        new RunStateTarget(),
    ];

    public static IEnumerable<FuzzTarget> Supported => All.Where(t => t.IsSupported);

    public static FuzzTarget? Find(string name) => All.FirstOrDefault(t => t.Name == name);
}
