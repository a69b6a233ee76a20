// A worker of the exchange benchmark; see __main__.py. It uses only the public API, so that it also builds with earlier commits.
// It prints a line when it is ready, and then a line of measurements for each line of its input.
//
//   Exchange CONFIGURATION NAME BYTES exchange     w1 exchanges whole models, and w2 only answers
//   Exchange CONFIGURATION NAME BYTES step         both workers train
using System.Diagnostics;
using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa;

const int Exchanges = 3, Steps = 16, NoiseOffsets = 100_000;
var warmUp = TimeSpan.FromSeconds(3);
var random = new Random(args[1][^1]);
float[] model = new float[int.Parse(args[2]) / sizeof(float)];
float[] noise = [.. Enumerable.Range(0, model.Length + NoiseOffsets).Select(_ => 1e-3f * (random.NextSingle() - 0.5f))];
model.AsSpan().Fill(1);

using var connection = new DpwaConnection(args[1], DpwaOptions.Load(args[0]));
Func<string> measure = args[3] == "step" ? MeasureSteps : MeasureExchanges;
if (args is [_, "w2", _, "exchange"])
{
    connection.UpdateSend(model, loss: 1);
    measure = () => "";
}

Console.WriteLine("ready");
Console.ReadLine();
for (long start = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(start) < warmUp; Thread.Sleep(1))
    measure();
Console.WriteLine();
while (Console.ReadLine() is not null)
    Console.WriteLine(measure());

// Returns the median milliseconds of an exchange.
string MeasureExchanges() => $"{Enumerable.Range(0, Exchanges).Select(_ => Exchange()).Order().ElementAt(Exchanges / 2)}";

// Returns the milliseconds from UpdateSend until the average is published, plus those of UpdateWait. The clock is averaged with the
// model, which shows that moment. Each look at it interrupts the exchange, so they are 2 % of the time apart.
double Exchange()
{
    double alone = connection.Clock + 1;
    long start = Stopwatch.GetTimestamp();
    connection.UpdateSend(model, loss: 1);
    while (connection.Clock == alone && Milliseconds(start) < 1000)
        _ = usleep(20 + (int)(20 * Milliseconds(start)));
    double time = Milliseconds(start);

    // The peer must have finished, too.
    Thread.Sleep(1 + (int)(time / 2));
    start = Stopwatch.GetTimestamp();
    UpdateResult result = connection.UpdateWait(model, loss: 1);

    // A failed or partial exchange must not improve the median.
    bool isWhole = result.Outcome == UpdateOutcome.Averaged && result.Bytes >= (long)model.Length * sizeof(float);
    return isWhole ? time + Milliseconds(start) : double.PositiveInfinity;
}

// Returns means per step, because sparse gossip does not do the same work in each: the milliseconds in UpdateSend and UpdateWait,
// the CPU milliseconds of all threads, and the kilobytes received.
string MeasureSteps()
{
    double blocked = 0, received = 0;
    TimeSpan cpu = Environment.CpuUsage.TotalTime;
    for (int step = 0; step < Steps; step++)
    {
        long start = Stopwatch.GetTimestamp();
        connection.UpdateSend(model, loss: 1);
        blocked += Milliseconds(start);
        Train();
        start = Stopwatch.GetTimestamp();
        received += connection.UpdateWait(model, loss: 1).Bytes;
        blocked += Milliseconds(start);
    }

    return $"{blocked / Steps} {(Environment.CpuUsage.TotalTime - cpu).TotalMilliseconds / Steps} {received / 1e3 / Steps}";
}

// The pause stands for a GPU, and is long enough for an exchange. It varies, so that the two workers do not stay in one phase.
void Train()
{
    Thread.Sleep(TimeSpan.FromMilliseconds((10 + model.Length / 100_000) * (0.75 + random.NextDouble() / 2)));
    TensorPrimitives.Add(model, noise.AsSpan(random.Next(NoiseOffsets), model.Length), model);
}

static double Milliseconds(long since) => Stopwatch.GetElapsedTime(since).TotalMilliseconds;

[DllImport("libc")]
static extern int usleep(int microseconds);
