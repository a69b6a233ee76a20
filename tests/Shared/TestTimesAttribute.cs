using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Reflection;
using Xunit.v3;

namespace Dpwa.Tests.Shared;

/// <summary>
/// Records the CPU time and the duration of each test, in a file of the folder that <c>DPWA_TEST_TIMES</c> names. Tests run in
/// parallel, so the CPU time is that of the test's own thread. That is all of it for a simulation, and 0 for a test that changes threads.
/// </summary>
[AttributeUsage(AttributeTargets.Assembly)]
internal sealed class TestTimesAttribute : BeforeAfterTestAttribute
{
    private const string ThreadStatistics = "/proc/thread-self/schedstat";

    private static readonly string? Folder = Environment.GetEnvironmentVariable("DPWA_TEST_TIMES");

    private readonly Lock _lock = new();
    private readonly ConcurrentDictionary<string, Start> _starts = new(StringComparer.Ordinal);

    public override void Before(MethodInfo methodUnderTest, IXunitTest test)
    {
        ArgumentNullException.ThrowIfNull(test);
        if (Folder is not null)
            _starts[test.UniqueID] = new Start(Environment.CurrentManagedThreadId, CpuSecondsOfThread(), Stopwatch.GetTimestamp());
    }

    public override void After(MethodInfo methodUnderTest, IXunitTest test)
    {
        ArgumentNullException.ThrowIfNull(test);
        if (!_starts.TryRemove(test.UniqueID, out Start? start))
            return;

        double cpu = start.Thread == Environment.CurrentManagedThreadId ? CpuSecondsOfThread() - start.CpuSeconds : 0;
        double duration = Stopwatch.GetElapsedTime(start.Timestamp).TotalSeconds;
        string line = string.Create(CultureInfo.InvariantCulture, $"{cpu:0.00}\t{duration:0.00}\t{test.TestDisplayName}");
        lock (_lock)
            File.AppendAllLines(Path.Combine(Folder!, $"dotnet-{Environment.ProcessId}.tsv"), [line.ReplaceLineEndings(" ")]);
    }

    private static double CpuSecondsOfThread() => File.Exists(ThreadStatistics)
        ? long.Parse(File.ReadAllText(ThreadStatistics).Split(' ')[0], CultureInfo.InvariantCulture) / 1e9
        : 0;

    private sealed record Start(int Thread, double CpuSeconds, long Timestamp);
}
