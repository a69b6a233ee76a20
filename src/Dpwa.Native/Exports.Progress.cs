using System.Runtime.InteropServices;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Training;

namespace Dpwa.Native;

// The functions for the plan of a run: its progress, the samples to read next, and the learning-rate schedules.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_begin_plan")]
    public static Status BeginPlan(long worker, NativePlan* plan) => OnModel(worker, own =>
    {
        own.Worker.BeginPlan(At(plan).Read());
        own.IsLoopNew = plan->Length > 0;
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_progress")]
    public static Status GetProgress(long worker, NativePosition* position) =>
        Call(() => At(position) = new(NativeWorker.Of(worker).Worker));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_next_batch")]
    public static Status NextBatch(long worker, long* indices, int* count) => OnModel(worker, own =>
    {
        TrainingLoop loop = own.PlannedLoop;
        if (own.Worker.Continues(MaxWait) is not { } continues)
            return false;
        if (own.IsLoopNew && !continues && !own.Worker.Parts.Watch.IsEnding)
            own.Worker.Log.LoopIsEmpty();
        own.IsLoopNew = false;
        At(count) = 0;
        if (continues)
        {
            PlanRequest request = loop.Plan.Request!;
            DrawnBatch drawn = loop.Batches.Draw(request.Batch);
            loop.Batches.Consume();
            long[] batch = request.Samples == 0 ? [0] : EpochOrder.IndicesOf<long>(drawn, request.Samples);
            batch.CopyTo(SpanOf(indices, request.Batch));
            *count = batch.Length;
        }

        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_draw")]
    public static Status Draw(long worker, long* positions, int count, NativeBatch* batch) => OnLoop(worker, loop =>
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(count, 1);
        At(batch).Set(SpanOf(positions, count), loop.Batches.DrawInOrder(count));
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_shard_ended")]
    public static Status ShardEnded(long worker, long length) => OnLoop(worker, loop =>
    {
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(length, TrainingPlan.MaxSamples);
        loop.Batches.ShardEnded(length);
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_shuffle")]
    public static Status Shuffle(long samples, long seed, long* positions, int count) => Call(() =>
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(samples, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(samples, TrainingPlan.MaxSamples);
        foreach (ref long position in SpanOf(positions, count))
        {
            ArgumentOutOfRangeException.ThrowIfNegative(position);
            position = Permutation.IndexAt(position, samples, seed);
        }
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_discard")]
    public static Status Discard(long worker, int consumed, int includingConsumed) => OnLoop(worker, loop =>
    {
        for (int batch = 0; batch < consumed; batch++)
            loop.Batches.Consume();
        loop.Batches.Discard(includingConsumed != 0);
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_skip")]
    public static Status Skip(long worker, int samples, int isHeld) => OnLoop(worker, loop => loop.Batches.Skip(samples, isHeld != 0));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_describe_data")]
    public static Status DescribeData(long worker, NativeHashes* hashes) => Call(() =>
    {
        DataHashes read = At(hashes).Read();
        NativeWorker.Of(worker).Worker.DescribeData(_ => read);
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_schedule_end")]
    public static Status GetScheduleEnd(double declared, double* rates, int count, double* end) =>
        Call(() => At(end) = ScheduleEnd.IfEarly(declared, SpanOf(rates, count)) ?? -1);

    [UnmanagedCallersOnly(EntryPoint = "dpwa_schedule_pace")]
    public static Status GetSchedulePace(
        int interval, double declared, double steps, double epochs, double stretch, int accumulation, int* isByEpoch, double* rate) =>
        Call(() =>
    {
        SchedulerInterval? stated = interval < 0 ? null : (SchedulerInterval)interval;
        SchedulePace pace = SchedulePace.Of(stated, declared, new(steps, epochs, stretch, accumulation)) ?? default;
        At(isByEpoch) = pace.IsByEpoch ? 1 : 0;
        At(rate) = pace.Rate;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_scale_betas")]
    public static Status ScaleBetas(OptimizerScale* scale, double* betas) => Call(() =>
    {
        At(betas) = At(scale).Beta1(At(betas));
        betas[1] = scale->Beta2(betas[1]);
    });

    /// <summary>Calls a function that needs a plan, but not the model.</summary>
    private static Status OnLoop(long worker, Action<TrainingLoop> function) =>
        Poll(() => NativeWorker.Of(worker).Use(mayUseModel: false, own =>
    {
        function(own.PlannedLoop);
        return true;
    }));
}
