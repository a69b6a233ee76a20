using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.Versioning;
using Dpwa.Cli.Run.Processes;

namespace Dpwa.Cli.Run.Machine;

/// <summary>Starts processes on certain CPUs, and finds the CPUs that this process may use.</summary>
/// <remarks>
/// <see cref="LaunchPlan"/> divides this process's CPUs among the workers, and <c>WorkerProcess</c> starts each worker
/// on its share. On Linux, the starting thread pins itself for a moment, so that the child inherits the share. On Windows,
/// the child is pinned right after its start. If the system refuses, the worker runs unpinned.
/// </remarks>
internal static class Affinity
{
    /// <summary>An affinity mask has one bit per CPU, in words of this size. On Windows, it is a single word.</summary>
    private const int CpusPerWord = 64;

    /// <summary>Gets whether this system can pin processes to CPUs. macOS cannot.</summary>
    public static bool IsSupported => OperatingSystem.IsLinux() || OperatingSystem.IsWindows();

    /// <summary>Returns the CPUs that this process may use. A container or <c>taskset</c> may have limited them.</summary>
    public static CpuSet Own()
    {
        const string status = "/proc/self/status";
        const string allowed = "Cpus_allowed_list:";
        if (File.Exists(status))
        {
            string list = File.ReadLines(status).Single(line => line.StartsWith(allowed, StringComparison.Ordinal));
            return CpuSet.Parse(list[allowed.Length..].Trim());
        }

        if (!OperatingSystem.IsWindows()) return All();
        ulong mask = (ulong)Process.GetCurrentProcess().ProcessorAffinity;
        return new(Enumerable.Range(0, CpusPerWord).Where(cpu => (mask >> cpu & 1) != 0));
    }

    /// <summary>
    /// Returns the number of threads for a worker: one per CPU in its share, or fewer if workers share CPUs or a
    /// container limits the CPU time.
    /// </summary>
    public static int Threads(CpuSet share, int workers)
    {
        // .NET's processor count includes the limit on CPU time; the affinity does not.
        int own = Own().Count;
        bool isLimited = Environment.ProcessorCount < own || workers > own;
        return isLimited ? Math.Clamp(Environment.ProcessorCount / workers, 1, share.Count) : share.Count;
    }

    /// <summary>
    /// Returns the number of threads for one of several workers that a scheduler has started on this machine; null if
    /// the worker can use all its CPUs, for example because the scheduler has given it its own.
    /// </summary>
    public static int? ThreadsUnderScheduler(int workers)
    {
        const string online = "/sys/devices/system/cpu/online";
        CpuSet machine = File.Exists(online) ? CpuSet.Parse(File.ReadAllText(online).Trim()) : All();
        CpuSet own = Own();
        bool hasWholeMachine = own.ToString() == machine.ToString();
        int sharing = hasWholeMachine ? workers : 1;
        int threads = Math.Max(1, Environment.ProcessorCount / sharing);
        return threads < own.Count ? threads : null;
    }

    /// <summary>Starts a process that is pinned from its first instruction.</summary>
    public static Process Start(ProcessStartInfo startInfo, CpuSet? cpus)
    {
        if (cpus is null) return Process.Start(startInfo)!;
        if (OperatingSystem.IsLinux()) return StartFromPinnedThread(startInfo, cpus);

        Process process = Process.Start(startInfo)!;
        if (OperatingSystem.IsWindows()) Pin(process, cpus);
        return process;
    }

    [SupportedOSPlatform("linux")]
    private static Process StartFromPinnedThread(ProcessStartInfo startInfo, CpuSet cpus)
    {
        // A process inherits the CPUs of the thread that starts it.
        CpuSet own = Own();
        PinThisThread(cpus);
        try
        {
            return Process.Start(startInfo)!;
        }
        finally
        {
            PinThisThread(own);
        }
    }

    private static CpuSet All() => new(Enumerable.Range(0, Environment.ProcessorCount));

    [SupportedOSPlatform("linux")]
    private static void PinThisThread(CpuSet cpus)
    {
        ulong[] mask = new ulong[Libc.CpuMaskWords];
        foreach (int cpu in cpus.Cpus.Where(cpu => cpu < mask.Length * CpusPerWord))
            mask[cpu / CpusPerWord] |= 1UL << (cpu % CpusPerWord);

        // The id 0 means the calling thread. Some containers do not allow it. The worker then shares the CPUs.
        _ = Libc.SchedSetAffinity(0, (nuint)(mask.Length * sizeof(ulong)), mask);
    }

    [SupportedOSPlatform("windows")]
    private static void Pin(Process process, CpuSet cpus)
    {
        try
        {
            ulong mask = 0;
            foreach (int cpu in cpus.Cpus.Where(cpu => cpu < CpusPerWord)) mask |= 1UL << cpu;
            process.ProcessorAffinity = (nint)mask;
        }
        catch (Exception e) when (e is InvalidOperationException or Win32Exception)
        {
            // The process has already ended, or the system does not allow it, and the worker shares the CPUs.
        }
    }
}
