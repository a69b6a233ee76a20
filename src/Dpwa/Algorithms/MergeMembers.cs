using System.Runtime.InteropServices;
using Dpwa.Replicas;

namespace Dpwa.Algorithms;

/// <summary>The ids of the workers that a mean of the final merge accounts for. It is immutable.</summary>
/// <param name="Included">The workers whose models are in the mean.</param>
/// <param name="Outliers">The workers whose models it leaves out.</param>
internal sealed record MergeMembers(IReadOnlySet<ulong> Included, IReadOnlySet<ulong> Outliers)
{
    public int Count => Included.Count + Outliers.Count;

    private IEnumerable<ulong> All => Included.Concat(Outliers);

    /// <summary>Returns the members of one worker's own model.</summary>
    public static MergeMembers Of(ulong worker) => From([worker], []);

    /// <summary>Reads the result of <see cref="Encode"/>.</summary>
    public static MergeMembers Decode(ReadOnlySpan<byte> bytes)
    {
        ulong[] ids = [.. MemoryMarshal.Cast<byte, ulong>(bytes)];
        return From(ids.TakeWhile(id => id != 0), ids.SkipWhile(id => id != 0).Where(id => id != 0));
    }

    /// <summary>Returns the included ids and, if there are outliers, a 0 and theirs.</summary>
    public byte[] Encode() => [.. MemoryMarshal.AsBytes<ulong>(Outliers.Count == 0 ? [.. Included] : [.. Included, 0, .. Outliers])];

    public bool Overlaps(MergeMembers other) => Included.Overlaps(other.All) || Outliers.Overlaps(other.All);

    /// <summary>Returns the members after a peer's mean was committed.</summary>
    public MergeMembers With(MergeMembers theirs, CommitOutcome outcome) => outcome switch
    {
        CommitOutcome.Rejected => From(Included, Outliers.Concat(theirs.All)),
        _ when Overlaps(theirs) => theirs,
        CommitOutcome.AppliedToOutlier => From(theirs.Included, theirs.Outliers.Concat(All)),
        _ => From(Included.Concat(theirs.Included), Outliers.Concat(theirs.Outliers)),
    };

    private static MergeMembers From(IEnumerable<ulong> included, IEnumerable<ulong> outliers) =>
        new(included.ToHashSet(), outliers.Except(included).ToHashSet());
}
