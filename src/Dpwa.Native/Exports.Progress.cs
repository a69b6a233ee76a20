using System.Runtime.InteropServices;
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
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_progress")]
    public static Status GetProgress(long worker, NativePosition* position) => Call(() => At(position) = new(WorkerOf(worker).View));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_next_batch")]
    public static Status NextBatch(long worker, long* indices, int* count) => OnModel(worker, own =>
    {
        if (own.Worker.NextBatch<long>(MaxWait) is not { } batch)
            return false;
        batch.CopyTo(SpanOf(indices, batch.Length));
        At(count) = batch.Length;
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_draw")]
    public static Status Draw(long worker, long* positions, int count, NativeBatch* batch) => OnBatches(worker, batches =>
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(count, 1);
        At(batch).Set(SpanOf(positions, count), batches.DrawInOrder(count));
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_shard_ended")]
    public static Status ShardEnded(long worker, long length) => OnBatches(worker, batches =>
    {
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(length, TrainingPlan.MaxSamples);
        batches.ShardEnded(length);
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
    public static Status Discard(long worker, int consumed, int includingConsumed) => OnBatches(worker, batches =>
    {
        batches.Count(consumed);
        batches.Discard(includingConsumed != 0);
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_skip")]
    public static Status Skip(long worker, int samples, int isHeld) =>
        OnBatches(worker, batches => batches.Skip(samples, isHeld != 0));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_describe_data")]
    public static Status DescribeData(long worker, NativeHashes* hashes) => Call(() => WorkerOf(worker).Program.Data = At(hashes).Read());

    [UnmanagedCallersOnly(EntryPoint = "dpwa_set_evaluating")]
    public static Status SetEvaluating(long worker, int isEvaluating) => Call(() => WorkerOf(worker).SetEvaluating(isEvaluating != 0));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_report_evaluation")]
    public static Status ReportEvaluation(long worker, long step, NativeMetric* metrics, int count) => Call(() =>
    {
        ArgumentOutOfRangeException.ThrowIfNegative(step);
        WorkerOf(worker).ReportEvaluation(Evaluation.Of(step, SpanOf(metrics, count).ToArray().Select(metric => metric.Read())));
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
    private static Status OnBatches(long worker, Action<BatchQueue> function) =>
        Poll(() => NativeWorker.Of(worker).Use(mayUseModel: false, own =>
    {
        function(own.Worker.Batches);
        return true;
    }));
}
