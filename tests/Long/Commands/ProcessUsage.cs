using System.Diagnostics;

namespace Dpwa.Long.Tests.Commands;

/// <summary>Samples the peaks of the threads, the resident memory and the descriptors of a process, until it is disposed.</summary>
internal sealed class ProcessUsage : IDisposable
{
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(500);

    private readonly Timer _timer;

    public ProcessUsage(int id) => _timer = new(_ => Sample(id), state: null, TimeSpan.Zero, Interval);

    public int Threads { get; private set; }

    /// <summary>The kernel records this peak, so it includes the time between two samples.</summary>
    public long ResidentBytes { get; private set; }

    public int Descriptors { get; private set; }

    public TimeSpan CpuTime { get; private set; }

    /// <summary>Returns the number of sockets that a process has open now. Only Linux tells.</summary>
    public static int SocketsOf(int id) => OperatingSystem.IsLinux()
        ? new DirectoryInfo($"/proc/{id}/fd").EnumerateFiles()
            .Count(file => file.LinkTarget?.StartsWith("socket:", StringComparison.Ordinal) is true)
        : 0;

    public override string ToString() =>
        $"{Threads} threads, {ResidentBytes / 1_000_000} MB, {Descriptors} descriptors, {CpuTime.TotalSeconds:0} s of CPU time";

    public void Dispose() => _timer.Dispose();

    private void Sample(int id)
    {
        try
        {
            using var process = Process.GetProcessById(id);
            Threads = Math.Max(Threads, process.Threads.Count);
            ResidentBytes = Math.Max(ResidentBytes, process.PeakWorkingSet64);
            Descriptors = Math.Max(Descriptors, process.HandleCount);
            CpuTime = process.TotalProcessorTime;
        }
        catch (Exception e) when (e is ArgumentException or InvalidOperationException or System.ComponentModel.Win32Exception)
        {
            // The process has exited.
        }
    }
}
