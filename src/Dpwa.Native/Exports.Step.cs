using System.Runtime.InteropServices;
using Dpwa.Training;

namespace Dpwa.Native;

// The functions for a training step: the adapter's two calls, and the single call of dpwa.Training.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_update_send")]
    public static Status UpdateSend(long worker, double loss) => OnModel(worker, own => own.Worker.TrySend(loss, MaxWait));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_update_wait")]
    public static Status UpdateWait(long worker, double loss, NativeResult* result) => OnModel(worker, own =>
    {
        ref NativeResult target = ref At(result);
        if (own.Worker.Wait(loss, MaxWait) is not { } done)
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

    [UnmanagedCallersOnly(EntryPoint = "dpwa_step")]
    public static Status Step(long worker, NativeStep* step) => OnModel(worker, own =>
    {
        CountBatches(own.Worker.Loop, ref At(step));
        own.Worker.Parts.Sessions.Role.HasTracker = step->HasTracker != 0;
        if (own.IsInStep && own.Worker.Wait(step->Loss, MaxWait) is null)
            return false;
        own.IsInStep = false;
        if (own.Worker.Continues(MaxWait) is not { } continues)
            return false;
        step->Set(own.Worker, continues);

        // The program saves its checkpoints after this call, when the clock has already counted the next step.
        own.StateAfterStep = own.Worker.CaptureState();
        if (continues)
            own.Connection.UpdateSend(step->Loss);
        own.IsInStep = continues;
        step->HasMessages = CallerLog.Instance.IsEmpty ? 0 : 1;
        return true;
    });

    /// <summary>Clears the counts, so that a call that is repeated does not count them again.</summary>
    private static void CountBatches(TrainingLoop loop, ref NativeStep step)
    {
        if (step.Counted > 0 && loop.Plan.Request is not null)
            loop.Batches.CountChosen(step.Counted);
        for (; step.Consumed > 0; step.Consumed--)
            loop.Batches.Consume();
        loop.Batches.AddTokens(Math.Max(0, step.Tokens));
        step.Counted = 0;
        step.Tokens = 0;
    }
}
