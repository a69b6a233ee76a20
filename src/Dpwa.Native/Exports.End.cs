using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using Dpwa.Run.Ending;

namespace Dpwa.Native;

// The functions for the end of a run: the final merge, its summary, and the saving of its model.
internal static unsafe partial class Exports
{
    /// <summary>The results of final merges, by handle. They remain readable after the worker has been closed.</summary>
    private static readonly ConcurrentDictionary<long, MergeResult> Merges = new();
    private static long s_lastMerge;

    [UnmanagedCallersOnly(EntryPoint = "dpwa_final_merge")]
    public static Status FinalMerge(
        long worker, TensorMemory* tensors, int count, double loss, double wait, int isLeaving, int maxWait, long* merge) =>
        Call(worker, tensors, count, own =>
    {
        ArgumentNullException.ThrowIfNull(merge);
        if (!own.Memory.IsAvailable)
            return Status.Tensors;
        own.IsInStep = false;
        if (own.Worker.Merge(wait < 0 ? null : TimeSpan.FromSeconds(wait), Limit(maxWait), isLeaving != 0) is not { } done)
            return Status.Pending;
        *merge = Interlocked.Increment(ref s_lastMerge);
        Merges[*merge] = done;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_merge_result")]
    public static Status GetMergeResult(long merge, byte** json) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(json);
        *json = Texts.Return(MergeJson.Of(MergeOf(merge)));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_begin_save")]
    public static Status BeginSave(long merge, byte* path) => Call(() =>
    {
        string text = PathOf(path);
        MergeOf(merge).Saving?.Begin(text);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_await_saver")]
    public static Status AwaitSaver(long merge, int maxWait, int* isDue) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(isDue);
        Saving? saving = MergeOf(merge).Saving;
        if (saving?.TryAwaitTurn(Limit(maxWait)) == false)
            return Status.Pending;
        *isDue = saving is { IsDue: true } ? 1 : 0;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_take_final_model")]
    public static Status TakeFinalModel(long worker, TensorMemory* tensors, int count, int maxWait) => Call(worker, tensors, count, own =>
        !own.Memory.IsAvailable ? Status.Tensors : own.Worker.TryTakeFinalModel(Limit(maxWait)) ? Status.Ok : Status.Pending);

    [UnmanagedCallersOnly(EntryPoint = "dpwa_linger")]
    public static Status Linger(long worker, int maxWait) =>
        Caught(() => NativeWorker.Of(worker).Worker.TryLinger(Limit(maxWait)) ? Status.Ok : Status.Pending);

    [UnmanagedCallersOnly(EntryPoint = "dpwa_temporary_path")]
    public static Status TemporaryPath(long merge, byte* path, byte** temporary) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(temporary);
        *temporary = Texts.Return(SavingOf(merge).TemporaryFor(PathOf(path)));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_confirm_save")]
    public static Status ConfirmSave(long merge, byte* path, byte* written, byte** chosen) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(chosen);
        *chosen = Texts.Return(SavingOf(merge).Confirm(written is null ? Texts.Read(path) ?? "" : PathOf(path), Texts.Read(written)));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_fail_save")]
    public static Status FailSave(long merge) => Caught(() =>
    {
        MergeOf(merge).Saving?.Fail();
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_free_merge")]
    public static void FreeMerge(long merge) => Merges.TryRemove(merge, out _);

    private static MergeResult MergeOf(long number) =>
        Merges.GetValueOrDefault(number) ?? throw new InvalidOperationException("There is no such merge, or it has been freed.");

    private static Saving SavingOf(long merge) =>
        MergeOf(merge).Saving is { Saves: true } saving ? saving : throw new InvalidOperationException("Another worker saves the model.");

    private static string PathOf(byte* path) =>
        Texts.Read(path) is { Length: > 0 } text ? text : throw new ArgumentException("The path is empty.");
}
