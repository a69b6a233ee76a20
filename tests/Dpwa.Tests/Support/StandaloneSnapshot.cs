using Dpwa.Replication;

namespace Dpwa.Tests.Support;

/// <summary>Creates snapshots that belong to no worker.</summary>
internal static class StandaloneSnapshot
{
    /// <summary>Returns a leased snapshot with memory for a whole layout.</summary>
    public static Snapshot Of(ParameterLayout layout) =>
        new SnapshotStore(layout).TryWrite()!.Lease();
}
