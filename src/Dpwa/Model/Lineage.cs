namespace Dpwa.Model;

/// <summary>
/// The identity of a group of models that have been averaged with each other. Workers of one lineage always average. When two lineages
/// meet, for example after a restart, one worker may take over the other's model instead.
/// </summary>
/// <param name="Origin">The first exchange of the lineage; 0 if this worker has not exchanged yet.</param>
/// <param name="Number">
/// The number of trainings that the process had ended with a final merge. A program may train one model after another, such as the
/// folds of a cross-validation, and one worker begins the next model while another still trains the last one.
/// </param>
internal readonly record struct Lineage(ushort Origin, byte Number)
{
    /// <summary>Whether the worker has not exchanged with any peer.</summary>
    public bool IsNew => Origin == 0;

    /// <summary>Returns the lineage of the next training in the same process.</summary>
    public Lineage Following() => new(0, (byte)(Number % byte.MaxValue + 1));

    /// <summary>
    /// Returns true if the other worker trains an earlier or a later model, so that the two must not exchange. A process that
    /// has just started joins any training.
    /// </summary>
    public bool IsApartFrom(Lineage other) => Number != other.Number && this != default && other != default;
}
