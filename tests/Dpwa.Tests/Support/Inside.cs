using System.Runtime.CompilerServices;
using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Methods.AdPsgd;
using Dpwa.Methods.OneWay;
using Dpwa.Methods.Pull;
using Dpwa.Policies;
using Dpwa.Replication;
using Dpwa.Transport.Rpc;

namespace Dpwa.Tests.Support;

/// <summary>Reads private fields of a connection, so that the library needs no members just for tests.</summary>
internal static class Inside
{
    /// <summary>
    /// Returns true if any reader still holds a snapshot, the published one or an earlier one; otherwise, false.
    /// </summary>
    public static bool HoldsLeases(DpwaConnection connection) => Leased(connection) > 0;

    /// <summary>Returns how many of the worker's snapshots are held by readers. A one-way method keeps one lease of its anchor.</summary>
    public static int Leased(DpwaConnection connection) => StateOf(connection) is { } state
        ? SnapshotsOf(StoreOf(state)).Count(s => Volatile.Read(ref LeasesOf(s)) > (s.IsAnchor && s == state.Newest ? 1 : 0))
        : 0;

    public static WorkerParts PartsOf(DpwaConnection connection) => connection.Worker.Parts;

    public static Replica? StateOf(DpwaConnection connection) => connection.Worker.Parts.Model?.Parts.Replica;

    public static WorkerPolicies PoliciesOf(DpwaConnection connection) => connection.Worker.Parts.Model!.Parts.Policies;

    public static Heartbeats RecordOf(DpwaConnection connection) => connection.Worker.Parts.Heartbeats;

    public static Link[] LinksOf(DpwaConnection connection) => connection.Worker.Parts.Endpoint.Connections.All();

    /// <summary>Returns the number of connections that the worker still serves.</summary>
    public static int Open(DpwaConnection connection) => connection.Worker.Parts.Endpoint.Connections.All().Length;

    /// <summary>Returns true if no exchange of the worker is under way, its own or a peer's; otherwise, false.</summary>
    /// <remarks>A one-way method has no exchanges.</remarks>
    public static bool IsIdle(DpwaConnection connection) => connection.Worker.Parts.Model?.Method switch
    {
        AdPsgdMethod swaps => swaps.Exchange.IsIdle,
        PullMethod pulls => pulls.Exchange.IsIdle,
        _ => true,
    };

    /// <summary>Returns true if a connection to a peer is in use, as it is for a moment after an exchange; otherwise, false.</summary>
    public static bool HasBusyLink(DpwaConnection connection)
    {
        Connections connections = connection.Worker.Parts.Endpoint.Connections;
        lock (LockOf(connections))
            return HasBusy(OwnLinksOf(connections)) || HasBusy(AcceptedLinksOf(connections));

        // A query would allocate.
        static bool HasBusy(Dictionary<ulong, Link> links)
        {
            foreach (Link link in links.Values)
            {
                if (!link.IsIdle && !link.HasEnded)
                    return true;
            }

            return false;
        }
    }

    /// <summary>Returns true if a peer has not yet confirmed all messages of a one-way method; otherwise, false.</summary>
    public static bool IsSending(DpwaConnection connection) =>
        ((OneWayHost)PartsOf(connection).Model!.Method).Streams.Neighbors!.IsSending(queuedAt: TimeSpan.FromDays(1));

    /// <summary>Returns the number of peers whose packets reach a worker with a one-way method.</summary>
    public static int SourcesOf(DpwaConnection connection) =>
        (PartsOf(connection).Model?.Method as OneWayHost)?.Streams.Neighbors?.Sources ?? 0;

    /// <summary>Returns true if a trainer is inside of a call; otherwise, false.</summary>
    public static bool IsInUse(DpwaConnection connection) => Volatile.Read(ref InUseOf(GuardOf(connection.Worker))) != 0;

    /// <summary>Returns the lock that the worker holds while it averages.</summary>
    public static Lock WriterOf(DpwaConnection connection) => WriterOf(StateOf(connection)!);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_writer")]
    public static extern ref Lock WriterOf(Replica state);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_lock")]
    private static extern ref Lock LockOf(Connections connections);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_inUse")]
    private static extern ref int InUseOf(CallGuard guard);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_guard")]
    private static extern ref CallGuard GuardOf(Worker worker);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_mine")]
    private static extern ref Dictionary<ulong, Link> OwnLinksOf(Connections connections);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_theirs")]
    private static extern ref Dictionary<ulong, Link> AcceptedLinksOf(Connections connections);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_leases")]
    private static extern ref int LeasesOf(Snapshot snapshot);

    // The parameter of the constructor.
    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<store>P")]
    private static extern ref SnapshotStore StoreOf(Replica state);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_snapshots")]
    private static extern ref List<Snapshot> SnapshotsOf(SnapshotStore store);
}
