using System.Collections.Concurrent;
using System.Runtime.InteropServices;

namespace Dpwa.Native;

// The functions for the end of a run: the final merge, its summary, and the saving of its model.
internal static unsafe partial class Exports
{
    /// <summary>The results of final merges, by handle. They remain readable after the worker has been closed.</summary>
    private static readonly ConcurrentDictionary<long, MergeResult> Merges = new();
    private static long s_lastMerge;

    [UnmanagedCallersOnly(EntryPoint = "dpwa_stop")]
    public static Status Stop(long worker, byte* reason) => Call(() => WorkerOf(worker).Stop(Texts.Read(reason), suspends: false));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_suspend")]
    public static Status Suspend(long worker, byte* reason) => Call(() => WorkerOf(worker).Stop(Texts.Read(reason), suspends: true));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_final_merge")]
    public static Status FinalMerge(long worker, double wait, int isLeaving, long* merge) => OnModel(worker, own =>
    {
        ref long handle = ref At(merge);
        if (own.Worker.Merge(wait < 0 ? null : TimeSpan.FromSeconds(wait), MaxWait, isLeaving != 0) is not { } done)
            return false;
        handle = Interlocked.Increment(ref s_lastMerge);
        Merges[handle] = done;
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_merge_result")]
    public static Status GetMergeResult(long merge, nint* json) => Call(() => At(json) = Texts.Return(JsonTexts.Of(MergeOf(merge))));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_begin_save")]
    public static Status BeginSave(long merge, byte* path) => Call(() => MergeOf(merge).BeginSave(PathOf(path)));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_await_saver")]
    public static Status AwaitSaver(long merge, int* isDue) => Poll(() =>
    {
        if (MergeOf(merge).AwaitTurn(MaxWait) is not { } mustWrite)
            return false;
        At(isDue) = mustWrite ? 1 : 0;
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_take_final_model")]
    public static Status TakeFinalModel(long worker) => OnModel(worker, static own => own.Worker.TryTakeFinalModel(MaxWait));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_stand_by")]
    public static Status StandBy(long merge, int* exitCode) => Poll(() =>
    {
        int? code = MergeOf(merge).StandBy(MaxWait);
        At(exitCode) = code ?? 0;
        return code is not null;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_release_standbys")]
    public static Status ReleaseStandbys(long worker, int trainsAgain) => Call(() => WorkerOf(worker).ReleaseStandbys(trainsAgain != 0));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_keep_final_model")]
    public static Status KeepFinalModel(long worker) => OnModel(worker, static own =>
    {
        own.Worker.KeepFinalModel();
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_linger")]
    public static Status Linger(long worker) => Poll(() => WorkerOf(worker).TryLinger(MaxWait));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_temporary_path")]
    public static Status TemporaryPath(long merge, byte* path, nint* temporary) =>
        Call(() => At(temporary) = Texts.Return(WriterOf(merge).TemporaryFor(PathOf(path))));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_confirm_save")]
    public static Status ConfirmSave(long merge, byte* path, byte* written, nint* chosen) => Call(() =>
    {
        string target = written is null ? Texts.Read(path) ?? "" : PathOf(path);
        At(chosen) = Texts.Return(WriterOf(merge).ConfirmSave(target, Texts.Read(written)));
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_fail_save")]
    public static Status FailSave(long merge) => Call(() => MergeOf(merge).FailSave());

    [UnmanagedCallersOnly(EntryPoint = "dpwa_free_merge")]
    public static void FreeMerge(long merge) => Merges.TryRemove(merge, out _);

    private static MergeResult MergeOf(long number) =>
        Merges.GetValueOrDefault(number) ?? throw new InvalidOperationException("There is no such merge, or it has been freed.");

    private static MergeResult WriterOf(long merge) => MergeOf(merge) is var result && (result.Saves || result.Follows)
        ? result
        : throw new InvalidOperationException("Another worker saves the model.");

    private static string PathOf(byte* path) =>
        Texts.Read(path) is { Length: > 0 } text ? text : throw new ArgumentException("The path is empty.");
}
