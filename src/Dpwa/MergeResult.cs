namespace Dpwa;

/// <summary>The result of <c>FinalMerge</c>.</summary>
/// <param name="merged">The number of other workers in the mean. All workers have the same weight.</param>
/// <param name="missing">The workers that are not in the mean, because they had shut down, were unreachable or did not
/// finish in time. After several failures this worker itself can be among them.</param>
public sealed class MergeResult(int merged, IReadOnlyList<string> missing)
{
    /// <summary>The number of other workers whose last parameters are in the mean.</summary>
    public int Merged => merged;

    /// <summary>The workers whose last parameters are not in the mean.</summary>
    public IReadOnlyList<string> Missing => missing;

    /// <summary>
    /// true in the one worker that saves the model: the first of those that have merged, by name. false in all others, and in a worker
    /// that may have returned after the end: it has met none of its peers, or they have merged without it. To write a file, prefer
    /// <see cref="SavePath"/>, which keeps the model of such a worker too.
    /// </summary>
    public bool Saves => Claim?.Saves ?? false;

    /// <summary>The right of the first worker of the merge to save its model; null in the others.</summary>
    internal SaveClaim? Claim { get; init; }

    /// <summary>
    /// Returns the file or folder to which this worker saves the model, or null if another worker saves it. That is the given one,
    /// unless this worker has merged with too few others to replace what may be their model. It then gets a name beside it, such as
    /// <c>model.w2.dat</c>, and a warning.
    /// </summary>
    /// <param name="path">The file or folder of the final model.</param>
    public string? SavePath(string path)
    {
        ArgumentException.ThrowIfNullOrEmpty(path);
        return Claim?.PathFor(path);
    }

    /// <summary>Returns a description of the result.</summary>
    public override string ToString() =>
        $"merged with {Merged} {(Merged == 1 ? "worker" : "workers")}"
            + (Missing.Count == 0 ? "" : $", without {string.Join(", ", Missing)}");
}
