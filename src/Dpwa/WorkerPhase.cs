namespace Dpwa;

/// <summary>The phase of training that a worker is in.</summary>
internal enum WorkerPhase
{
    /// <summary>The worker is training.</summary>
    Training,

    /// <summary>The worker has not started its first step.</summary>
    Starting,

    /// <summary>The worker has finished its steps and is waiting for its peers in <c>FinalMerge</c>.</summary>
    Merging,

    /// <summary>The final merge has ended. The program may still be evaluating or saving the model.</summary>
    Merged,
}
