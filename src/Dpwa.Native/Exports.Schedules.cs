using System.Runtime.InteropServices;
using Dpwa.Run.Progress;

namespace Dpwa.Native;

// The functions for learning-rate schedules: their pace, and their state, which goes with a copy of the model.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_schedule_pace")]
    public static Status GetSchedulePace(NativeSchedule* schedule) => Call(() =>
    {
        if (schedule is null || schedule->Size < sizeof(NativeSchedule))
            throw new ArgumentException("The schedule is missing, or its size is not set.");
        SchedulerInterval? interval = Enum.IsDefined((SchedulerInterval)schedule->Interval) ? (SchedulerInterval)schedule->Interval : null;
        var run = new RunLength(schedule->Steps, schedule->Epochs, schedule->Stretch, schedule->Accumulation);
        SchedulePace pace = SchedulePace.Of(interval, schedule->Declared, run) ?? default;
        (schedule->IsByEpoch, schedule->Rate) = (pace.IsByEpoch ? 1 : 0, pace.Rate);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_publish_schedules")]
    public static Status PublishSchedules(long worker, byte* state) => Call(() =>
    {
        NativeWorker.Of(worker).Worker.Schedules.Publish(Texts.Read(state) ?? "");
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_take_schedules")]
    public static Status TakeSchedules(long worker, byte** state) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(state);
        *state = Texts.Return(NativeWorker.Of(worker).Worker.Schedules.Take());
        return Status.Ok;
    });
}
