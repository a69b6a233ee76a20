using Dpwa.Membership;

namespace Dpwa.FinalMerge;

/// <summary>Tells whether workers on one machine have slowed each other down, so that none shows how fast it would be alone.</summary>
/// <param name="Competitors">The first group of workers that have competed for a GPU or for cores; empty if none have.</param>
/// <param name="IsGpu">Whether they have competed for a GPU.</param>
/// <param name="Trainers">All workers that have taken a step.</param>
internal sealed record ProcessorSharing(string[] Competitors, bool IsGpu, WorkerEntry[] Trainers)
{
    /// <summary>From this load on, cores limit the speed of their workers. Workers that mostly wait for a device stay below it.</summary>
    private const int BusyPercent = 70;

    public static ProcessorSharing None { get; } = new([], IsGpu: false, []);

    public static ProcessorSharing Among(WorkerEntry[] trainers)
    {
        WorkerEntry[] known = Array.FindAll(trainers, worker => worker.Processors != default);
        IEnumerable<WorkerEntry>? onOneGpu = known
            .Where(worker => worker.Processors.Gpus != 0)
            .GroupBy(worker => (worker.Processors.Machine, worker.Processors.Gpus))
            .FirstOrDefault(group => group.Count() > 1);
        IEnumerable<WorkerEntry>? onBusyCores = known
            .Where(worker => worker.Processors.Gpus == 0)
            .GroupBy(worker => (worker.Processors.Machine, worker.Processors.Cpus))
            .FirstOrDefault(group => group.Count() > 1 && group.Sum(worker => worker.Processors.CpuPercent) >= BusyPercent);
        IEnumerable<WorkerEntry> competitors = onOneGpu ?? onBusyCores ?? [];
        return new ProcessorSharing([.. competitors.Select(worker => worker.Name)], IsGpu: onOneGpu is not null, known);
    }

    /// <summary>Returns the cores of a worker's machine if it was limited to a part of them, and has kept those busy; else null.</summary>
    public int? CoresDividedWith(WorkerEntry worker)
    {
        if (worker.Processors.Gpus != 0 || worker.Processors.CpuPercent < BusyPercent)
            return null;
        int cores = Trainers
            .Where(other => other.Processors.Machine == worker.Processors.Machine)
            .DistinctBy(other => other.Processors.Cpus)
            .Sum(other => other.Processors.CpuCount);
        return cores > worker.Processors.CpuCount ? cores : null;
    }
}
