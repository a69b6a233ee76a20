namespace Dpwa.Protocol;

/// <summary>The ids of the workers that a mean of the final merge accounts for. It is immutable.</summary>
/// <param name="included">The workers whose models are in the mean.</param>
/// <param name="outliers">The workers whose models it leaves out.</param>
internal sealed class MergeMembers(IEnumerable<ulong> included, IEnumerable<ulong> outliers)
{
    public IReadOnlySet<ulong> Included { get; } = included.ToHashSet();

    /// <summary>The included workers and the outliers.</summary>
    public IReadOnlySet<ulong> All { get; } = included.Concat(outliers).ToHashSet();

    public IEnumerable<ulong> Outliers => All.Except(Included);

    /// <summary>Returns the members of one worker's own model.</summary>
    public static MergeMembers Of(ulong worker) => new([worker], []);

    public bool Overlaps(MergeMembers other) => All.Overlaps(other.All);

    public bool IsSameAs(MergeMembers other) => Included.SetEquals(other.Included) && All.SetEquals(other.All);

    /// <summary>Returns the members after this mean was averaged with another.</summary>
    public MergeMembers With(MergeMembers other) => new(Included.Concat(other.Included), All.Concat(other.All));

    /// <summary>Returns the members after another mean was left out as an outlier.</summary>
    public MergeMembers Without(MergeMembers outlier) => new(Included, All.Concat(outlier.All));
}
