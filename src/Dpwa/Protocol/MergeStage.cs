namespace Dpwa.Protocol;

/// <summary>The stages of a final merge. The values are part of the protocol.</summary>
internal enum MergeStage : uint
{
    /// <summary>The worker is not in a merge.</summary>
    None = 0,

    /// <summary>The worker has ended its training, and waits until all have.</summary>
    Waiting = 1,

    /// <summary>All have ended their training. The worker averages with the means of its children.</summary>
    Averaging = 2,

    /// <summary>The worker has the final mean, and stays until all others have it.</summary>
    Merged = 3,

    /// <summary>All workers have the final mean.</summary>
    Over = 4,
}
