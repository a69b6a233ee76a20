namespace Dpwa.Algorithms;

/// <summary>The stages of a final merge. The values are part of the protocol.</summary>
internal enum MergeStage : uint
{
    /// <summary>The worker is not in a merge.</summary>
    None = 0,

    /// <summary>The worker leads its block and fetches the means of other blocks.</summary>
    Leading = 1,

    /// <summary>The worker has the mean of its block, which a worker before it will fetch.</summary>
    Ready = 2,

    /// <summary>The worker has the mean of all workers.</summary>
    Merged = 3,

    /// <summary>The workers that fetch the final mean from this one have it.</summary>
    Settled = 4,

    /// <summary>All workers have the final mean.</summary>
    Over = 5,
}
