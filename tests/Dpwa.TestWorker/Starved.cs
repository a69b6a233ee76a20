using System.Net;
using System.Net.Sockets;

namespace Dpwa.TestWorker;

/// <summary>
/// Runs workers in a program that has taken all threads of the pool for good. It prints a line for each thing that works, and hangs at
/// the first that needs the pool.
/// </summary>
internal static class Starved
{
    /// <param name="settings">YAML for all workers.</param>
    /// <param name="folder">The folder in which workers find each other.</param>
    public static void Run(string settings, string folder)
    {
        int threads = Math.Max(Environment.ProcessorCount, ThreadPool.ThreadCount);
        if (!ThreadPool.SetMaxThreads(threads, threads))
            throw new InvalidOperationException("The thread pool cannot be capped.");

        // The training itself has one of the threads, as it has after an await.
        using var ended = new ManualResetEventSlim();
        ThreadPool.QueueUserWorkItem(_ =>
        {
            for (int i = 0; i < 10 * threads; i++)
                ThreadPool.QueueUserWorkItem(static _ => Thread.Sleep(Timeout.Infinite));
            TimeOut(settings, Path.Combine(folder, "silent"));
            Train(DpwaOptions.Parse($"{settings}\ndiscovery: {{folder: '{folder}'}}\ntimeout_ms: 20000"));
            ended.Set();
        });
        ended.Wait();
    }

    /// <summary>Pulls from a silent peer, whose host name is in a discovery folder.</summary>
    private static void TimeOut(string settings, string folder)
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        Directory.CreateDirectory(folder);
        File.WriteAllText(Path.Combine(folder, $"silent@localhost@{((IPEndPoint)silent.LocalEndpoint).Port}"), "");
        string members = $"discovery: {{folder: '{folder}'}}";
        using DpwaConnection worker = Join("w1", DpwaOptions.Parse($"{settings}\n{members}\nmethod: dpwa\ntimeout_ms: 100"));
        while (Step(worker, [1]) != UpdateOutcome.TimedOut)
            Thread.Yield();
        Console.WriteLine("timed out");
    }

    private static void Train(DpwaOptions options)
    {
        float[] first = [1], second = [3];
        using (DpwaConnection one = Join("w1", options), two = Join("w2", options))
        {
            while (Step(one, first) != UpdateOutcome.Averaged | Step(two, second) != UpdateOutcome.Averaged)
                Thread.Yield();
            Console.WriteLine("averaged");

            (first[0], second[0]) = (2, 2.5f);
            var other = new Thread(() => two.FinalMerge(second, 0));
            other.Start();
            one.FinalMerge(first, 0);
            other.Join();
            Console.WriteLine(first[0] == second[0] ? "merged" : "not merged");
        }

        Console.WriteLine("disposed");
    }

    private static DpwaConnection Join(string name, DpwaOptions options) =>
        new(name, options with { Workers = [new(name, "localhost", 0)] });

    private static UpdateOutcome Step(DpwaConnection worker, float[] model)
    {
        worker.UpdateSend(model, 1);
        Thread.Sleep(1);
        return worker.UpdateWait(model, 1).Outcome;
    }
}
