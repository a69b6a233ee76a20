namespace Dpwa.Membership;

/// <summary>The processors that a worker trains on, so that the summary can tell whether workers have competed for them.</summary>
/// <param name="Machine">A hash that identifies its machine.</param>
/// <param name="Gpus">A hash that identifies its GPUs on its machine; 0 if it has none, or they are not known.</param>
/// <param name="Cpus">A hash that identifies the CPUs that it may use.</param>
/// <param name="CpuCount">The number of those CPUs; 0 if nothing is known.</param>
/// <param name="CpuPercent">Its load on those CPUs during the training: 100 if it has kept all of them busy.</param>
internal readonly record struct Processors(uint Machine, uint Gpus, uint Cpus, int CpuCount, int CpuPercent)
{
    public const int MaxCpus = 1 << 16;
}
