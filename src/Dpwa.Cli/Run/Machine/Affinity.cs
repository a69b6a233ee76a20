using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.Versioning;
using Dpwa.Cli.Run.Processes;

namespace Dpwa.Cli.Run.Machine;

/// <summary>Starts processes on certain CPUs, and finds the CPUs that this process may use.</summary>
internal static class Affinity
{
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
        return new(Enumerable.Range(0, 64).Where(cpu => (mask >> cpu & 1) != 0));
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
        int sharing = $"{own}" == $"{machine}" ? workers : 1;
        int threads = Math.Max(1, Environment.ProcessorCount / sharing);
        return threads < own.Count ? threads : null;
    }

    /// <summary>Starts a process that is pinned from its first instruction.</summary>
    public static Process Start(ProcessStartInfo what, CpuSet? cpus)
    {
        if (cpus is null) return Process.Start(what)!;
        if (OperatingSystem.IsLinux()) return StartFromPinnedThread(what, cpus);

        Process process = Process.Start(what)!;
        if (OperatingSystem.IsWindows()) Pin(process, cpus);
        return process;
    }

    [SupportedOSPlatform("linux")]
    private static Process StartFromPinnedThread(ProcessStartInfo what, CpuSet cpus)
    {
        // A process inherits the CPUs of the thread that starts it.
        CpuSet own = Own();
        PinThisThread(cpus);
        try
        {
            return Process.Start(what)!;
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
        foreach (int cpu in cpus.Cpus.Where(cpu => cpu < mask.Length * 64)) mask[cpu / 64] |= 1UL << (cpu % 64);
        // Some containers do not allow it. The worker then shares the CPUs.
        _ = Libc.SchedSetAffinity(0, (nuint)(mask.Length * sizeof(ulong)), mask);
    }

    [SupportedOSPlatform("windows")]
    private static void Pin(Process process, CpuSet cpus)
    {
        try
        {
            process.ProcessorAffinity = (nint)cpus.Cpus.Where(cpu => cpu < 64).Aggregate(0UL, (mask, cpu) => mask | 1UL << cpu);
        }
        catch (Exception e) when (e is InvalidOperationException or Win32Exception)
        {
            // The process has already ended, or the system does not allow it, and the worker shares the CPUs.
        }
    }
}
