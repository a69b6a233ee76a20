namespace Dpwa.TorchSharp.Loading;

/// <summary>Turns a sequence of ready-made batches into a list, from which the workers can draw in any order.</summary>
/// <remarks>
/// The list stands for the sequence only if each enumeration yields the same objects, as a reader does that holds its batches.
/// Otherwise, it would silently freeze a shuffle or an augmentation, keep disposed tensors, or load a whole data set into memory.
/// </remarks>
internal static class BatchSequence
{
    /// <summary>A sequence with more batches counts as endless.</summary>
    private const int MaxBatches = 1_000_000;

    /// <exception cref="ArgumentException">The sequence is endless, or its enumerations differ.</exception>
    public static IReadOnlyList<TBatch> ToList<TBatch>(IEnumerable<TBatch> batches)
    {
        if (batches is IReadOnlyList<TBatch> given)
            return given;

        // The first batches are compared on their own, so that a sequence that loads its batches is never read to its end.
        _ = ReadTwice(batches.Take(IBatchSource.Probed));
        if (batches.Skip(MaxBatches).Any())
            throw new ArgumentException("The sequence of batches seems endless. Pass the batches of one epoch.", nameof(batches));
        return ReadTwice(batches);
    }

    private static List<TBatch> ReadTwice<TBatch>(IEnumerable<TBatch> batches)
    {
        List<TBatch> list = [.. batches];

        // These hashes come before the second enumeration, which might refill the same tensors.
        uint[] identities = [.. list.Select(batch => SampleHashes.IdentityOf(batch))];
        if (identities.SequenceEqual(batches.Select(batch => SampleHashes.IdentityOf(batch))))
            return list;
        throw new ArgumentException(
            "The sequence creates, changes or reorders its batches each time it is enumerated, so the workers cannot divide them. Pass "
                + "a DataLoader, which Dpwa shuffles in each epoch, or pass plain items to JoinStream and create the tensors in your "
                + "loop. If the batches fit into memory and stay valid, you can also pass batches.ToList(). Every epoch then has the "
                + "same batches, so augment them in your loop, and do not change or dispose them.",
            nameof(batches));
    }
}
