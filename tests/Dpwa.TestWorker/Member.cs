using System.Globalization;

namespace Dpwa.TestWorker;

/// <summary>
/// A worker that finds its place as a user's program does. Like <see cref="Specialist"/>, it can learn most parameters only from its peers.
/// Its noise keeps the models apart until the final merge.
/// </summary>
/// <remarks>
/// With two workers, its own parameter settles within a second, so no later update of sparse gossip makes up for a dropped one. With more,
/// the parameter keeps moving around 1, because a run without a plan may lose a third worker's first updates; see reliability.md.
/// FirstUpdatesTests checks in virtual time, where no load can delay a packet, when these must arrive too.
/// </remarks>
internal static class Member
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);

    /// <summary>Trains until a file exists, and says when it knows all workers' parameters, and when it has averaged often.</summary>
    public static void Run(string endFile)
    {
        using var logs = new LineLogs();
        using var worker = new DpwaConnection(WorkerInfo.Find(options => options with { LoggerFactory = logs }));
        (int own, float[] x, bool knowsAll) = (worker.Rank, new float[worker.WorldSize + 1], false);
        LineLogs.Say($"has share {own + 1} of {worker.WorldSize}");
        var random = new Random(own);
        float swing = worker.WorldSize > 2 ? 0.04f : 0;
        int steps = 0;
        int averages = 0;
        while (!File.Exists(endFile) && !StopSignal.Token.IsCancellationRequested)
        {
            worker.UpdateSend(x, 1);
            float target = 1 + swing * MathF.Sin(steps / 20f);
            x[own] += 0.1f * (target - x[own]);
            x[^1] += 0.1f * (random.NextSingle() - 0.5f);
            Thread.Sleep(Pause);
            if (worker.UpdateWait(x, 1) is { Outcome: UpdateOutcome.Averaged, Factor: < 1 } && ++averages == 10)
                LineLogs.Say("keeps up");
            if (!knowsAll && (knowsAll = x[..^1].All(value => value > 0.9)))
                LineLogs.Say("knows all");
            steps++;
            if (steps % 1000 == 0)
                LineLogs.Say($"has taken {steps / 1000} thousand steps");
        }

        if (File.Exists("stops"))
            worker.Stop("the test has asked for it");
        MergeResult merge = worker.FinalMerge(x, 1, TimeSpan.FromMinutes(1));
        string model = string.Join(' ', x.Select(value => value.ToString(CultureInfo.InvariantCulture)));
        LineLogs.Say($"merged without [{string.Join(' ', merge.Missing)}]: {model}");
        if (merge.Saves)
            LineLogs.Say("saves");
    }
}
