namespace Dpwa.Membership;

/// <summary>What a worker has published with sparse gossip while it had peers.</summary>
/// <param name="Steps">The number of its steps in that time.</param>
/// <param name="Bytes">The size of its updates, which all peers get.</param>
/// <param name="FullSteps">The steps in which its links were full.</param>
/// <param name="FullBudget">The bytes that its updates were allowed in those.</param>
internal readonly record struct UploadCounts(long Steps, long Bytes, long FullSteps = 0, long FullBudget = 0)
{
    public static UploadCounts operator +(UploadCounts left, UploadCounts right) =>
        new(left.Steps + right.Steps, left.Bytes + right.Bytes, left.FullSteps + right.FullSteps, left.FullBudget + right.FullBudget);
}
