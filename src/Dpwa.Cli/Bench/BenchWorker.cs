using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Text.Json;
using Dpwa.Cli.Output;
using Microsoft.Extensions.Logging;

namespace Dpwa.Cli.Bench;

/// <summary>The measurements of a worker, in milliseconds.</summary>
internal sealed record StepMeasures
{
    // For each step: its total time, the time in UpdateSend and UpdateWait, and the transfer time of the peer's parameters, if known.
    public List<double> Step { get; init; } = [];
    public List<double> Blocked { get; init; } = [];
    public List<double> Transfer { get; init; } = [];

    // For each step without an exchange.
    public List<double> Alone { get; init; } = [];

    // For each block of steps: the CPU time of all threads per step, with and without exchanges, and the managed memory that
    // a step allocates, in bytes.
    public List<double> Cpu { get; init; } = [];
    public List<double> CpuAlone { get; init; } = [];
    public List<double> AllocatedBytes { get; init; } = [];

    // The numbers of successful and failed transfers. Failed steps are not timed.
    public long Received { get; set; }
    public long PayloadBytes { get; set; }
    public int Failed { get; set; }
    public string? LastFailure { get; set; }
}

/// <summary>
/// One worker of <c>dpwa bench</c>, in its own process. At a barrier, it writes a word to standard output and then reads the
/// words of all workers from standard input.
/// </summary>
internal sealed class BenchWorker(BenchSettings settings, int index)
{
    private const int FirstExchanges = 10;
    private const int Blocks = 5;
    private static readonly TimeSpan WarmUp = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan Hopeless = TimeSpan.FromSeconds(30);

    private readonly BlockingCollection<string> _answers = [];
    private long _lastSuccess = Stopwatch.GetTimestamp();

    /// <summary>Measures, and writes the results as one line of JSON.</summary>
    /// <exception cref="LaunchException">No exchange has succeeded for too long.</exception>
    public void Run()
    {
        new Thread(Listen) { IsBackground = true }.Start();

        // A tiny model first, until the runtime has optimized the code.
        using (DpwaConnection tiny = Connect(bytes: 1000L * settings.Tensors))
        {
            for (long start = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(start) < WarmUp;) Step(tiny, trainingRounds: 0);
            Measure(tiny, trainingRounds: 1);
        }

        using DpwaConnection connection = Connect(settings.Bytes);
        for (int done = 0; done < FirstExchanges;)
        {
            if (Step(connection, trainingRounds: 0).Result.Outcome is UpdateOutcome.Averaged) done++;
        }

        // Background exchanges use the time of training, so they cannot be measured without it.
        List<StepMeasures> parts = settings.IsBackground ? [] : [Measure(connection, trainingRounds: 0)];
        if (settings.TrainMs > 0) parts.Add(Measure(connection, (long)(settings.TrainMs * RoundsPerMillisecond())));
        Console.Out.WriteLine(JsonSerializer.Serialize(parts, JsonTypes.Default.ListStepMeasures));
    }

    private DpwaConnection Connect(long bytes)
    {
        string name = $"w{index + 1}";
        DpwaOptions options = GossipMethods.Options(settings.Method) with
        {
            Workers = [new(name, "127.0.0.1", 0)],
            Transport = Enum.Parse<TransportChoice>(settings.Transport.Replace("_", "", StringComparison.Ordinal), ignoreCase: true),

            // Otherwise, the library would warn that nothing is learned.
            LoggerFactory = new LoggerFactory(),
        };
        var connection = new DpwaConnection(name, options, new BenchModel(bytes, settings.Tensors));
        string[] ports = Meet($"{((IPEndPoint)connection.ListenEndPoint).Port}").Split(' ');
        for (int i = 0; i < ports.Length; i++)
        {
            if (i != index) connection.AddPeer(new($"w{i + 1}", "127.0.0.1", int.Parse(ports[i], CultureInfo.InvariantCulture)));
        }

        return connection;
    }

    /// <summary>Alternates blocks of steps with and without exchanges, so that disturbances affect both.</summary>
    private StepMeasures Measure(DpwaConnection connection, long trainingRounds)
    {
        // Preallocated, so that measuring allocates nothing.
        var measures = new StepMeasures { Step = new(settings.Steps), Blocked = new(settings.Steps), Transfer = new(settings.Steps) };
        int size = Math.Max(1, settings.Steps / Blocks);
        for (int done = 0; done < settings.Steps; done += size)
        {
            int steps = Math.Min(size, settings.Steps - done);
            Exchange(steps);

            // The others may still exchange with this worker, so it goes on until all have finished.
            Console.Out.WriteLine("exchanged");
            while (!_answers.TryTake(out _)) Step(connection, trainingRounds);
            if (trainingRounds > 0) TrainAlone(steps);
            Meet("trained");
        }

        if (measures.Step.Count == 0) throw new LaunchException($"No exchange succeeded. Last error: {measures.LastFailure}.");
        return measures;

        void Exchange(int steps)
        {
            long received = connection.Peers.Sum(peer => peer.Exchanges);
            TimeSpan cpu = Environment.CpuUsage.TotalTime;
            long allocated = GC.GetTotalAllocatedBytes(precise: true);
            for (int done = 0; done < steps;)
            {
                (UpdateResult result, double whole, double blocked) = Step(connection, trainingRounds);
                if (result.HasFailed)
                {
                    measures.Failed++;
                    measures.LastFailure = result.Reason;
                }
                else if (result.Outcome is UpdateOutcome.Averaged || settings.IsBackground)
                {
                    measures.Step.Add(whole);
                    measures.Blocked.Add(blocked);
                    NoteTransfer(result);
                }
                else
                {
                    // No peer had new parameters, so there was nothing to measure.
                    continue;
                }

                done++;
            }

            measures.AllocatedBytes.Add((GC.GetTotalAllocatedBytes(precise: true) - allocated) / (double)steps);
            measures.Cpu.Add((Environment.CpuUsage.TotalTime - cpu).TotalMilliseconds / steps);

            // An exchange in the background may take longer than all these steps, but the report needs at least one.
            while (measures.Transfer.Count == 0) NoteTransfer(Step(connection, trainingRounds).Result);
            measures.Received += connection.Peers.Sum(peer => peer.Exchanges) - received;
        }

        void NoteTransfer(UpdateResult result)
        {
            // Through shared memory, the averaging of a pull itself reads the peer's parameters.
            TimeSpan transfer = result.Transfer == TimeSpan.Zero && !settings.IsBackground ? result.Waited : result.Transfer;
            if (transfer > TimeSpan.Zero) measures.Transfer.Add(transfer.TotalMilliseconds);
            measures.PayloadBytes = Math.Max(measures.PayloadBytes, result.Bytes);
        }

        void TrainAlone(int steps)
        {
            TimeSpan cpu = Environment.CpuUsage.TotalTime;
            for (int i = 0; i < steps; i++)
            {
                long start = Stopwatch.GetTimestamp();
                Train(trainingRounds);
                measures.Alone.Add(Milliseconds(start, Stopwatch.GetTimestamp()));
            }

            measures.CpuAlone.Add((Environment.CpuUsage.TotalTime - cpu).TotalMilliseconds / steps);
        }
    }

    /// <summary>Does what a training loop does in each step, and returns the milliseconds.</summary>
    private (UpdateResult Result, double Whole, double Blocked) Step(DpwaConnection connection, long trainingRounds)
    {
        const double loss = 1;
        long start = Stopwatch.GetTimestamp();
        connection.UpdateSend(loss);
        long sent = Stopwatch.GetTimestamp();
        Train(trainingRounds);
        long trained = Stopwatch.GetTimestamp();
        UpdateResult result = connection.UpdateWait(loss);
        long end = Stopwatch.GetTimestamp();

        if (!result.HasFailed && result.Outcome is not UpdateOutcome.NoPeer) _lastSuccess = end;
        else if (Stopwatch.GetElapsedTime(_lastSuccess, end) > Hopeless)
            throw new LaunchException($"No exchange has succeeded for {Hopeless.TotalSeconds} seconds. Last error: {result.Reason}.");
        return (result, Milliseconds(start, end), Milliseconds(start, sent) + Milliseconds(trained, end));
    }

    private static double Milliseconds(long start, long end) => Stopwatch.GetElapsedTime(start, end).TotalMilliseconds;

    /// <summary>Waits for the other workers, and returns the words of all.</summary>
    private string Meet(string word)
    {
        Console.Out.WriteLine(word);
        return _answers.Take();
    }

    private void Listen()
    {
        while (Console.In.ReadLine() is { } words) _answers.Add(words);

        // The command has ended.
        Environment.Exit(ExitCode.Failed);
    }

    /// <summary>
    /// Keeps the CPU busy with a fixed amount of arithmetic. Like real training, it takes longer if exchanges need the CPU
    /// too.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static float Train(long rounds)
    {
        float x = 0f;
        for (long i = 0L; i < rounds; i++) x = (x * 0.999f) + 0.001f;
        return x;
    }

    private static double RoundsPerMillisecond()
    {
        const long rounds = 5_000_000;

        // The best of several measurements: other load must not make the steps shorter.
        return Enumerable.Range(0, 5).Max(_ =>
        {
            long start = Stopwatch.GetTimestamp();
            Train(rounds);
            return rounds / Milliseconds(start, Stopwatch.GetTimestamp());
        });
    }
}

/// <summary>A model of a given size that is never trained.</summary>
internal sealed class BenchModel : IParameterSet
{
    private readonly float[][] _tensors;

    public BenchModel(long bytes, int tensors)
    {
        long elements = bytes / sizeof(float);
        var random = new Random(1);
        Layout = new(Enumerable.Range(0, tensors).SelectMany(i =>
        {
            long length = (elements * (i + 1) / tensors) - (elements * i / tensors);
            return ParameterLayout.Split(new($"tensor{i}", [length], ElementType.Float32, TensorRole.Parameter));
        }));
        _tensors = [.. Layout.Tensors.Select(tensor => new float[tensor.Elements])];
        foreach (float[] tensor in _tensors)
        {
            for (int i = 0; i < tensor.Length; i++) tensor[i] = random.NextSingle() - 0.5f;
        }
    }

    public ParameterLayout Layout { get; }

    public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(_tensors[index].AsSpan());
}
