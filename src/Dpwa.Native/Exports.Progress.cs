using System.Runtime.InteropServices;
using Dpwa.Data;

namespace Dpwa.Native;

// The functions for one training of all workers: the place of each, the common loop, and the end.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_place")]
    public static Status Place(NativeOptions* options, int* index, int* workers, int* localIndex) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(index);
        ArgumentNullException.ThrowIfNull(workers);
        ArgumentNullException.ThrowIfNull(localIndex);
        (DataShard shard, *localIndex) = CallerPlace.Find(NativeOptions.Checked(options));
        (*index, *workers) = (shard.Worker, shard.Workers);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_progress")]
    public static Status Progress(long worker, double* clock, int* isEnding) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(clock);
        ArgumentNullException.ThrowIfNull(isEnding);
        DpwaConnection connection = NativeWorker.Of(worker).Connection;
        (*clock, *isEnding) = (connection.Clock, connection.IsEnding ? 1 : 0);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_continues")]
    public static Status Continues(
        long worker, TensorMemory* tensors, int count, long steps, int maxWait, int* continues) => Call(worker, tensors, count, own =>
    {
        ArgumentNullException.ThrowIfNull(continues);
        if (!own.Memory.IsAvailable && own.Connection.NeedsModel)
            return Status.Tensors;
        if (own.Connection.Continues(steps, Limit(maxWait)) is not { } answer)
            return Status.Pending;
        *continues = answer ? 1 : 0;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_begin_batches")]
    public static Status BeginBatches(long worker, int samples, int batchSize, int epochs, long steps, long seed) => Call(() =>
    {
        var own = NativeWorker.Of(worker);
        if (own.Connection.NeedsModel)
            throw new InvalidOperationException("Call dpwa_continues first, which copies the model of a peer that is far ahead.");
        own.Batches = own.Connection.Batches(samples, batchSize, epochs < 0 ? null : epochs, steps < 0 ? null : steps, seed)
            .GetEnumerator();
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_next_batch")]
    public static Status NextBatch(long worker, int* indices, int* length) => Call(() =>
    {
        IEnumerator<int[]> batches = NativeWorker.Of(worker).Batches
            ?? throw new InvalidOperationException("Call dpwa_begin_batches first.");
        Span<int> buffer = Buffer(indices, length);
        int[] batch = batches.MoveNext() ? batches.Current : [];
        if (!batch.AsSpan().TryCopyTo(buffer))
            throw new ArgumentException($"The batch has {batch.Length} indices, but the buffer has room for {buffer.Length}.");
        *length = batch.Length;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_leftovers")]
    public static Status GetLeftovers(long worker, int batches, int* numbers, int* length) => Call(() =>
    {
        ArgumentOutOfRangeException.ThrowIfNegative(batches);
        Span<int> buffer = Buffer(numbers, length);
        int[] order = [.. NativeWorker.Of(worker).Connection.LeftoversOf(batches).Take(buffer.Length)];
        order.CopyTo(buffer);
        *length = order.Length;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_end_training")]
    public static Status EndTraining(long worker) => Call(() =>
    {
        NativeWorker.Of(worker).Connection.EndTraining();
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_saves")]
    public static Status Saves(long worker, byte* path, int* saves, byte** savePath) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(saves);
        ArgumentNullException.ThrowIfNull(savePath);
        MergeResult result = NativeWorker.Merges.GetValueOrDefault(worker)
            ?? throw new InvalidOperationException("This worker has not merged.");
        *saves = result.Saves ? 1 : 0;
        *savePath = path is null ? null : Texts.Return(result.SavePath(Texts.Read(path)!));
        return Status.Ok;
    });

    private static Span<int> Buffer(int* numbers, int* length)
    {
        ArgumentNullException.ThrowIfNull(numbers);
        ArgumentNullException.ThrowIfNull(length);
        return new(numbers, *length);
    }
}
