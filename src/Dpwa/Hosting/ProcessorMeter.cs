using System.Diagnostics;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>Asks the operating system which processors this process trains on, and how busy it keeps its CPUs.</summary>
internal sealed class ProcessorMeter : IProcessorMeter
{
    private TimeSpan _cpuTimeAtStart;

    public void Start() => _cpuTimeAtStart = Environment.CpuUsage.TotalTime;

    public Processors Read(TimeSpan elapsed)
    {
        int count = Math.Min(Environment.ProcessorCount, Processors.MaxCpus);
        TimeSpan used = Environment.CpuUsage.TotalTime - _cpuTimeAtStart;
        double load = elapsed > TimeSpan.Zero ? used / elapsed / count : 0;
        return new Processors(GpuHash(), CpuHash(), count, (int)Math.Clamp(100 * load, 0, 100));
    }

    /// <summary><c>dpwa run</c> always names a worker's GPUs. Other launchers may show each worker all, and let it choose.</summary>
    private static uint GpuHash()
    {
        string? gpus = Environment.GetEnvironmentVariable("CUDA_VISIBLE_DEVICES");
        bool isKnown = WorkerReports.OfThisProcess is not null && gpus is not (null or "" or "-1");
        return isKnown ? HashOf(gpus!) : 0;
    }

    private static uint CpuHash()
    {
        if (OperatingSystem.IsWindows())
        {
            using var process = Process.GetCurrentProcess();
            return HashOf($"{process.ProcessorAffinity}");
        }

        // Process.ProcessorAffinity has only the first 64 CPUs. macOS has no affinity, so all its workers get the same hash.
        try
        {
            IEnumerable<string> status = File.ReadLines("/proc/self/status");
            return HashOf(status.FirstOrDefault(line => line.StartsWith("Cpus_allowed_list", StringComparison.Ordinal)) ?? "");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return HashOf("");
        }
    }

    private static uint HashOf(string text) => Math.Max(1, (uint)NameHash.Of(text));
}
