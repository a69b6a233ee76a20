// Measures one exchange of gossip averaging between two processes; see against.py. It uses only the public API, so that it also runs with
// earlier versions. w1 asks once in each step, and w2 only answers: every version does the same work.
//
//   Swap CONFIGURATION w2 BYTES
//   Swap CONFIGURATION w1 BYTES PROCESS_OF_W2      measures a few steps for each line of its input
using System.Diagnostics;
using System.Runtime.InteropServices;
using Dpwa;

const int Steps = 3;
var warmUp = TimeSpan.FromSeconds(3);
float[] model = new float[int.Parse(args[2]) / sizeof(float)];
model.AsSpan().Fill(1);
using var connection = new DpwaConnection(args[1], DpwaOptions.Load(args[0]));
connection.UpdateSend(model, loss: 1);
if (args[1] == "w2")
{
    Console.WriteLine("ready");
    Console.ReadLine();
    return;
}

while (connection.UpdateWait(model, loss: 1).Outcome != UpdateOutcome.Averaged)
    Thread.Sleep(100);
for (long start = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(start) < warmUp;)
    Duration();
string peer = args[3];
long received = 0;
Console.WriteLine("ready");
while (Console.ReadLine() is not null)
{
    double duration = Median(Enumerable.Range(0, Steps).Select(_ => Duration()));

    // Looking for the end of an exchange costs CPU time, so these steps simply take long enough.
    (double Blocked, double Cpu, double Allocated)[] costs = [.. Enumerable.Range(0, Steps).Select(_ => Cost(5 + (int)(2 * duration)))];
    Console.Write($"{duration} {Median(costs.Select(c => c.Cpu))} {Median(costs.Select(c => c.Blocked))} ");
    Console.WriteLine($"{Median(costs.Select(c => c.Allocated))} {received}");
}

// The milliseconds from UpdateSend until the average is published. The clock is averaged with the model, which shows the moment.
// Each look interrupts the exchange, so they are 2 % of the time apart.
double Duration()
{
    double alone = connection.Clock + 1;
    long start = Stopwatch.GetTimestamp();
    connection.UpdateSend(model, loss: 1);
    while (connection.Clock == alone && Milliseconds(start) < 1000)
        _ = usleep(20 + (int)(20 * Milliseconds(start)));
    double time = Milliseconds(start);

    // The peer must have finished, too.
    Thread.Sleep(1 + (int)(time / 2));
    connection.UpdateWait(model, loss: 1);
    return time;
}

// The milliseconds in the two calls, the CPU time of both processes, and the bytes that this one allocates.
(double Blocked, double Cpu, double Allocated) Cost(int pause)
{
    double cpu = CpuOfPeer() + Environment.CpuUsage.TotalTime.TotalMilliseconds;
    long allocated = GC.GetTotalAllocatedBytes(precise: true), start = Stopwatch.GetTimestamp();
    connection.UpdateSend(model, loss: 1);
    double blocked = Milliseconds(start);
    Thread.Sleep(pause);
    start = Stopwatch.GetTimestamp();
    UpdateResult result = connection.UpdateWait(model, loss: 1);
    blocked += Milliseconds(start);
    allocated = GC.GetTotalAllocatedBytes(precise: true) - allocated;
    cpu = Environment.CpuUsage.TotalTime.TotalMilliseconds + CpuOfPeer() - cpu;
    received = result.Bytes;

    // A step without an exchange must not make the median better.
    return result.Outcome == UpdateOutcome.Averaged ? (blocked, cpu, allocated) : (double.MaxValue, double.MaxValue, long.MaxValue);
}

// Process.TotalProcessorTime counts in steps of 10 ms.
double CpuOfPeer()
{
    long[] time = new long[2];
    return clock_getcpuclockid(int.Parse(peer), out int clock) == 0 && clock_gettime(clock, time) == 0
        ? time[0] * 1e3 + time[1] / 1e6
        : throw new InvalidOperationException("w2 has ended.");
}

static double Milliseconds(long since) => Stopwatch.GetElapsedTime(since).TotalMilliseconds;

static double Median(IEnumerable<double> values) => values.Order().ElementAt(Steps / 2);

[DllImport("libc")]
static extern int usleep(int microseconds);

[DllImport("libc")]
static extern int clock_getcpuclockid(int process, out int clock);

[DllImport("libc")]
static extern int clock_gettime(int clock, [Out] long[] time);
