namespace Dpwa.Algorithms;

/// <summary>The stages of a final merge. The values are part of the protocol.</summary>
internal enum MergeStage : uint
{
    /// <summary>The worker is not in a merge.</summary>
    None = 0,

    /// <summary>The worker has ended its training, and waits until the others of its block have.</summary>
    Gathering = 1,

    /// <summary>The workers of its block have ended their training, and it waits until all have.</summary>
    Gathered = 2,

    /// <summary>The worker leads its block and fetches the means of other blocks.</summary>
    Leading = 3,

    /// <summary>The worker has the mean of its block, which a worker before it will fetch.</summary>
    Ready = 4,

    /// <summary>The worker has the mean of all workers.</summary>
    Merged = 5,

    /// <summary>The workers that fetch the final mean from this one have it.</summary>
    Settled = 6,

    /// <summary>All workers have the final mean.</summary>
    Over = 7,
}
