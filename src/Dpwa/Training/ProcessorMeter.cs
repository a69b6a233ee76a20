using System.Diagnostics;
using Dpwa.Membership;
using Dpwa.Peers;

namespace Dpwa.Training;

/// <summary>Asks the operating system which processors this process trains on, and how busy it keeps its CPUs.</summary>
/// <param name="isLaunched">Whether <c>dpwa run</c> has started this process.</param>
internal sealed class ProcessorMeter(bool isLaunched)
{
    private Processors _processors;
    private TimeSpan _demandAtStart;

    /// <summary>Starts to measure, at the first step.</summary>
    public void Start()
    {
        int count = Math.Min(Environment.ProcessorCount, Processors.MaxCpus);
        _processors = new Processors(MachineHash(), GpuHash(), CpuHash(), count, CpuPercent: 0);
        _demandAtStart = Demand();
    }

    /// <summary>Returns the processors, with their load during the time that has elapsed since <see cref="Start"/>.</summary>
    public Processors Read(TimeSpan elapsed)
    {
        TimeSpan used = Demand() - _demandAtStart;
        double load = elapsed > TimeSpan.Zero ? used / elapsed / _processors.CpuCount : 0;
        return _processors with { CpuPercent = (int)Math.Clamp(100 * load, 0, 100) };
    }

    /// <summary>Returns the CPU time so far. On Linux, it includes the main thread's wait for a core that other programs use.</summary>
    private static TimeSpan Demand()
    {
        string[] fields = LineOf("/proc/self/schedstat", start: "").Split(' ');
        long waitedNanoseconds = fields is [_, var waited, ..] && long.TryParse(waited, out long value) ? value : 0;
        return Environment.CpuUsage.TotalTime + TimeSpan.FromMicroseconds(waitedNanoseconds / 1000);
    }

    /// <summary>Rented machines often have the same name, so the hash includes the ID that Linux draws at each boot.</summary>
    private static uint MachineHash() => HashOf(Environment.MachineName + LineOf("/proc/sys/kernel/random/boot_id", start: ""));

    /// <summary><c>dpwa run</c> always names a worker's GPUs. Other launchers may show each worker all, and let it choose.</summary>
    private uint GpuHash()
    {
        string? gpus = Environment.GetEnvironmentVariable("CUDA_VISIBLE_DEVICES");
        bool isKnown = isLaunched && gpus is not (null or "" or "-1");

        // Slurm may confine each task to its own GPU, which all of them then call 0.
        return isKnown ? HashOf($"{gpus} {Environment.GetEnvironmentVariable("SLURM_PROCID")}") : 0;
    }

    private static uint CpuHash()
    {
        if (OperatingSystem.IsWindows())
        {
            using var process = Process.GetCurrentProcess();
            return HashOf($"{process.ProcessorAffinity}");
        }

        // Process.ProcessorAffinity has only the first 64 CPUs. macOS has no affinity, so all its workers get the same hash.
        return HashOf(LineOf("/proc/self/status", start: "Cpus_allowed_list"));
    }

    private static uint HashOf(string text) => Math.Max(1, (uint)NameHash.Of(text));

    /// <summary>Returns the first line of a file that has a certain start; empty if there is none, or no such file.</summary>
    private static string LineOf(string path, string start)
    {
        try
        {
            return File.ReadLines(path).FirstOrDefault(line => line.StartsWith(start, StringComparison.Ordinal), "");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return "";
        }
    }
}
