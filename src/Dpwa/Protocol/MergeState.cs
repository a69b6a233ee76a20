using System.Runtime.InteropServices;
using System.Text;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Protocol;

/// <summary>The state of a worker in a final merge, as its peers get it. It is immutable.</summary>
/// <param name="Root">The name of the first worker of its tree.</param>
/// <param name="Path">The ids from that root to the worker itself.</param>
/// <param name="Members">The workers of the whole tree, as the root has last announced them.</param>
/// <param name="Subtree">The worker and all below it.</param>
/// <param name="Mean">The workers that its snapshot accounts for.</param>
internal sealed record MergeState(string Root, ulong[] Path, IReadOnlySet<ulong> Members, IReadOnlySet<ulong> Subtree, MergeMembers Mean)
{
    /// <summary>A worker may know only some of the workers of its tree, so it accepts so many others.</summary>
    public const int MaxUnknown = 1024;

    private const int Lists = 6, FixedBytes = sizeof(uint) + 2;

    public MergeStage Stage { get; init; }

    /// <summary>The number of the snapshot with the mean; 0 if there is none.</summary>
    public ulong Sequence { get; init; }

    /// <summary>Whether nobody in the subtree waits for a worker outside of the members. With the final mean, all of it has that.</summary>
    public bool IsComplete { get; init; }

    /// <summary>The workers on which it or one above it has given up.</summary>
    public IReadOnlySet<ulong> Avoided { get; init; } = new HashSet<ulong>();

    /// <summary>A number that grows with each change of the state.</summary>
    public uint Revision { get; init; }

    /// <summary>The id of the worker's parent; 0 for a root.</summary>
    public ulong Parent => Path is [.., var parent, _] ? parent : 0;

    /// <summary>All workers that it names.</summary>
    public IEnumerable<ulong> Workers => Path.Union(Members).Union(Subtree).Union(Mean.All);

    public bool HasFinalMean => Stage >= MergeStage.Merged && Sequence != 0;

    /// <summary>Whether the snapshot is the mean of the whole subtree, so that the parent can fetch it.</summary>
    public bool IsReady => Stage == MergeStage.Averaging && Mean.All.SetEquals(Subtree);

    /// <summary>Returns the state of a worker that has met nobody yet.</summary>
    public static MergeState Of(string name)
    {
        var own = MergeMembers.Of(MessageHeader.IdOf(name));
        return new(name, [.. own.All], own.All, own.All, own);
    }

    /// <summary>Returns the maximum length of a body in a cluster of so many workers.</summary>
    public static long MaxBytes(int workers) =>
        FixedBytes + byte.MaxValue + Lists * (sizeof(int) + sizeof(ulong) * ((long)workers + MaxUnknown));

    /// <summary>Reads a state from an untrusted message. Returns null if it is invalid.</summary>
    public static MergeState? TryDecode(in MessageHeader header, ReadOnlySpan<byte> body)
    {
        if (body.Length < FixedBytes || body.Length < FixedBytes + body[FixedBytes - 1])
            return null;
        ReadOnlySpan<byte> name = body.Slice(FixedBytes, body[FixedBytes - 1]), rest = body[(FixedBytes + name.Length)..];
        ulong[][] lists = new ulong[Lists][];
        foreach (ref ulong[] list in lists.AsSpan())
        {
            if (!TryReadUInt32LittleEndian(rest, out uint count) || count > (rest.Length - sizeof(int)) / sizeof(ulong))
                return null;
            list = [.. MemoryMarshal.Cast<byte, ulong>(rest.Slice(sizeof(int), (int)count * sizeof(ulong)))];
            rest = rest[(sizeof(int) + list.Length * sizeof(ulong))..];
        }

        var mean = new MergeMembers(lists[3], lists[4]);
        var state = new MergeState(Encoding.UTF8.GetString(name), lists[0], lists[1].ToHashSet(), lists[2].ToHashSet(), mean)
        {
            Stage = (MergeStage)header.Flags,
            Sequence = header.Sequence,
            Revision = ReadUInt32LittleEndian(body),
            IsComplete = body[sizeof(uint)] != 0,
            Avoided = lists[5].ToHashSet(),
        };
        return rest.IsEmpty && state.CanBeOf(header.Sender) ? state : null;
    }

    /// <summary>Returns the body of the message. The stage and the sequence are in its header.</summary>
    public byte[] Encode()
    {
        byte[] name = Encoding.UTF8.GetBytes(Root);
        ulong[][] lists = [Path, [.. Members], [.. Subtree], [.. Mean.Included], [.. Mean.Outliers], [.. Avoided]];
        List<byte> body = [.. BitConverter.GetBytes(Revision), (byte)(IsComplete ? 1 : 0), (byte)name.Length, .. name];
        foreach (ulong[] list in lists)
            body.AddRange([.. BitConverter.GetBytes(list.Length), .. MemoryMarshal.AsBytes<ulong>(list)]);
        return [.. body];
    }

    /// <summary>Returns true if two states differ at most in their revision; otherwise, false.</summary>
    public bool IsSameAs(MergeState other) =>
        (Stage, Sequence, IsComplete) == (other.Stage, other.Sequence, other.IsComplete)
        && Path.SequenceEqual(other.Path)
        && Members.SetEquals(other.Members)
        && Subtree.SetEquals(other.Subtree)
        && Avoided.SetEquals(other.Avoided)
        && Mean.IsSameAs(other.Mean);

    private bool CanBeOf(ulong worker) =>
        Stage is >= MergeStage.Waiting and <= MergeStage.Over
        && Path is [var root, ..] && root == MessageHeader.IdOf(Root) && Path[^1] == worker && Path.Distinct().Count() == Path.Length
        && Encoding.UTF8.GetByteCount(Root) <= byte.MaxValue
        && Subtree.Contains(worker) && Mean.All.Contains(worker) && Mean.Included.Count > 0;
}
