using System.Runtime.InteropServices;

namespace Dpwa.Native;

// The functions for a training step: the adapter's two calls, and the single call of dpwa.Training.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_update_send")]
    public static Status UpdateSend(long worker, double loss) => OnModel(worker, own => own.Worker.BeginStep(loss, MaxWait));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_update_wait")]
    public static Status UpdateWait(long worker, double loss, NativeResult* result) => OnModel(worker, own =>
    {
        ref NativeResult target = ref At(result);
        if (own.Worker.EndStep(loss, MaxWait) is not { } done)
            return false;
        target = new(done);
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_weights_loaded")]
    public static Status WeightsLoaded(long worker) => OnModel(worker, static own =>
    {
        own.Worker.WeightsLoaded();
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_restore_if_not_finite")]
    public static Status RestoreIfNotFinite(long worker) => OnModel(worker, static own =>
    {
        own.RestoreIfNotFinite();
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_undo_changes")]
    public static Status UndoChanges(long worker, int* isSafe) => OnModel(worker, own =>
    {
        At(isSafe) = own.Worker.TryUndoChanges() ? 1 : 0;
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_step")]
    public static Status Step(long worker, NativeStep* step) => OnModel(worker, own =>
    {
        if (own.Worker.Step(At(step).TakeInput(), MaxWait) is not { } report)
            return false;
        step->Set(report, own.Worker.View);

        // The program saves its checkpoints after this call, when the clock has already counted the next step.
        own.StateAfterStep = own.Worker.Checkpoints.Capture();
        if (report.Continues)
            own.Worker.BeginStep(step->Loss, Timeout.InfiniteTimeSpan);
        step->HasMessages = CallerLog.Instance.IsEmpty ? 0 : 1;
        return true;
    });
}
