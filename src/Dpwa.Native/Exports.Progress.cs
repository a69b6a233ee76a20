using System.Runtime.InteropServices;
using Dpwa.Cluster.Membership;
using Dpwa.Monitoring;
using Dpwa.Run.Progress;
using Dpwa.Run.Training;

namespace Dpwa.Native;

// The functions for the plan of a run: the rank of a worker, the progress of all, and the samples to read next.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_worker_info")]
    public static Status GetWorkerInfo(NativeOptions* options, int* rank, int* worldSize, int* localRank) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(rank);
        ArgumentNullException.ThrowIfNull(worldSize);
        ArgumentNullException.ThrowIfNull(localRank);
        (DataShard shard, *localRank) = CallerWorker.Find(NativeOptions.Checked(options));
        (*rank, *worldSize) = (shard.Rank, shard.WorldSize);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_begin_plan")]
    public static Status BeginPlan(long worker, NativePlan* plan) => Call(worker, null, 0, own =>
    {
        PlanRequest request = NativePlan.Read(plan);
        own.Worker.BeginPlan(request);
        own.IsLoopNew = request.Length > 0;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_progress")]
    public static Status GetProgress(long worker, NativeProgress* progress) => Call(() =>
    {
        if (progress is null || progress->Size < sizeof(NativeProgress))
            throw new ArgumentException("The progress is missing, or its size is not set.");
        progress->Set(NativeWorker.Of(worker).Connection);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_continues")]
    public static Status Continues(
        long worker, TensorMemory* tensors, int count, int maxWait, int* continues) => Call(worker, tensors, count, own =>
    {
        ArgumentNullException.ThrowIfNull(continues);
        if (!own.Memory.IsAvailable && own.Worker.NeedsModel)
            return Status.Tensors;
        if (own.Worker.Continues(Limit(maxWait)) is not { } answer)
            return Status.Pending;
        if (own.IsLoopNew && !answer && !own.Connection.IsEnding)
            own.Worker.Log.LoopIsEmpty();
        (*continues, own.IsLoopNew) = (answer ? 1 : 0, false);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_draw")]
    public static Status Draw(long worker, int count, NativeBatch* batch) => OnLoop(worker, (_, loop) =>
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(count, 1);
        if (batch is not null && (batch->Size < sizeof(NativeBatch) || batch->Positions is null))
            throw new ArgumentException("The batch has no buffer, or its size is not set.");
        if (batch is null)
            loop.Draw(count);
        else
            batch->Set(loop.DrawInOrder(count));
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_shard_ended")]
    public static Status ShardEnded(long worker, long length) => OnLoop(worker, (_, loop) =>
    {
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(length, TrainingPlan.MaxSamples);
        loop.ShardEnded(length);
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_shuffle")]
    public static Status Shuffle(long samples, long seed, long* positions, int count) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(positions);
        ArgumentOutOfRangeException.ThrowIfLessThan(samples, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(samples, TrainingPlan.MaxSamples);
        foreach (ref long position in new Span<long>(positions, count))
        {
            ArgumentOutOfRangeException.ThrowIfNegative(position);
            position = Permutation.IndexAt(position, samples, seed);
        }

        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_consume")]
    public static Status Consume(long worker) => OnLoop(worker, static (_, loop) => loop.Consume());

    [UnmanagedCallersOnly(EntryPoint = "dpwa_discard")]
    public static Status Discard(long worker, int includingConsumed) => OnLoop(worker, (_, loop) => loop.Discard(includingConsumed != 0));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_next_batch")]
    public static Status NextBatch(long worker, long* indices, int* length) => OnLoop(worker, (_, loop) =>
    {
        ArgumentNullException.ThrowIfNull(indices);
        ArgumentNullException.ThrowIfNull(length);
        PlanRequest request = loop.Request!;
        if (request.Samples == 0 || request.Data == DataKind.Stream)
            throw new InvalidOperationException("The plan has no dataset.");
        if (*length < request.Batch)
            throw new ArgumentException($"A batch has {request.Batch} indices, but the buffer has room for {*length}.");
        long[] batch = EpochOrder.IndicesOf<long>(loop.Draw(request.Batch), request.Samples);
        loop.Consume();
        batch.CopyTo(new Span<long>(indices, *length));
        *length = batch.Length;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_end_training")]
    public static Status EndTraining(long worker, byte* reason) => Call(() =>
    {
        NativeWorker.Of(worker).Connection.EndTraining(Texts.Read(reason));
        return Status.Ok;
    });

    /// <summary>Calls a function that needs a plan, but not the model.</summary>
    private static Status OnLoop(long worker, Action<NativeWorker, TrainingLoop> function) => Call(() =>
    {
        var own = NativeWorker.Of(worker);
        own.Enter(mayUseModel: false);
        try
        {
            TrainingLoop loop = own.Worker.Loop;
            function(own, loop.Request is null ? throw new InvalidOperationException("Call dpwa_begin_plan first.") : loop);
            return Status.Ok;
        }
        finally
        {
            own.Exit();
        }
    });
}
