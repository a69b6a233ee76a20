using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Replicas;
using Dpwa.Runtime;

namespace Dpwa.Tests.Support;

/// <summary>Reads private fields of a connection, so that the library needs no members just for tests.</summary>
internal static class Inside
{
    /// <summary>
    /// Returns true if any reader still holds a snapshot, the published one or an earlier one; otherwise, false.
    /// </summary>
    public static bool HoldsLeases(DpwaConnection connection) => Leased(connection) > 0;

    /// <summary>Returns how many of the worker's snapshots are held by readers.</summary>
    public static int Leased(DpwaConnection connection) =>
        StateOf(connection) is { } state ? SnapshotsOf(StoreOf(state)).Count(s => s is { IsLeased: true }) : 0;

    public static Replica? StateOf(DpwaConnection connection) => RuntimeOf(connection).Worker.Replica;

    /// <summary>Returns the number of connections that the worker still serves.</summary>
    public static int Open(DpwaConnection connection) => RuntimeOf(connection).Worker.Connections.All().Length;

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_runtime")]
    private static extern ref WorkerRuntime RuntimeOf(DpwaConnection connection);

    // The parameter of the constructor.
    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<store>P")]
    private static extern ref SnapshotStore StoreOf(Replica state);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_snapshots")]
    private static extern ref Snapshot?[] SnapshotsOf(SnapshotStore store);
}
