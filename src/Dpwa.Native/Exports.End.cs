using System.Collections.Concurrent;
using System.Runtime.InteropServices;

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
        if (own.Connection.FinalMerge(loss, wait < 0 ? null : TimeSpan.FromSeconds(wait), Limit(maxWait), isLeaving != 0) is not { } done)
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

    [UnmanagedCallersOnly(EntryPoint = "dpwa_await_saver")]
    public static Status AwaitSaver(long merge, int maxWait) => Call(() =>
        MergeOf(merge).Saving?.TryAwaitTurn(Limit(maxWait)) == false ? Status.Pending : Status.Ok);

    [UnmanagedCallersOnly(EntryPoint = "dpwa_temporary_path")]
    public static Status TemporaryPath(long merge, byte* path, byte** temporary) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(temporary);
        *temporary = Texts.Return(MergeOf(merge).Saving is { Saves: true } saving ? saving.TemporaryFor(PathOf(path)) : null);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_save_path")]
    public static Status SavePath(long merge, byte* path, byte* written, byte** chosen) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(chosen);
        *chosen = Texts.Return(MergeOf(merge).Saving?.PathFor(PathOf(path), Texts.Read(written)));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_end_saving")]
    public static Status EndSaving(long merge, int hasSaved) => Caught(() =>
    {
        // A worker that has saved stays the saver, because its program may write further files.
        if (hasSaved != 0)
            MergeOf(merge).Saving?.Announce();
        else
            MergeOf(merge).Saving?.End(hasSaved: false);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_free_merge")]
    public static void FreeMerge(long merge) => Merges.TryRemove(merge, out _);

    private static MergeResult MergeOf(long number) =>
        Merges.GetValueOrDefault(number) ?? throw new InvalidOperationException("There is no such merge, or it has been freed.");

    private static string PathOf(byte* path) =>
        Texts.Read(path) is { Length: > 0 } text ? text : throw new ArgumentException("The path is empty.");
}
