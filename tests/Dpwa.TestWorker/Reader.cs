using System.Globalization;
using System.Text.Json;

namespace Dpwa.TestWorker;

/// <summary>
/// Fits a linear model for one epoch, and prints the samples of each step. The scales of the features fall by a power law, so that the
/// loss still falls at the end of the epoch, and lost steps show in it.
/// </summary>
internal static class Reader
{
    private const int Features = 256;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(2);

    /// <summary>Trains up to the progress in the file <c>limit</c>, so that the test decides at which point each fault strikes.</summary>
    public static void Run(int samples, int batchSize, int seed)
    {
        using var logs = new LineLogs();
        using var worker = new DpwaConnection(WorkerInfo.Find(options => options with { LoggerFactory = logs }));
        float[] weights = new float[Features];
        worker.Bootstrap(weights, wait: TimeSpan.FromSeconds(1));
        foreach (int[] batch in worker.Batches(samples, batchSize, epochs: 1, seed: seed))
        {
            worker.UpdateSend(weights, LossOf(weights));
            Step(weights, batch, seed, rate: 0.5 * (1 - worker.Progress!.Value));
            LineLogs.Say($"read {string.Join(' ', batch)}");
            Thread.Sleep(Pause);
            worker.UpdateWait(weights, LossOf(weights));
            LineLogs.Say(string.Create(CultureInfo.InvariantCulture, $"at {worker.Progress}"));
            while (worker.Progress >= double.Parse(File.ReadAllText("limit"), CultureInfo.InvariantCulture))
                Thread.Sleep(Pause);
        }

        RunSummary summary = worker.FinalMerge(weights, LossOf(weights)).Summary;
        LineLogs.Say($"summary {JsonSerializer.Serialize(summary)}");
        LineLogs.Say(string.Create(CultureInfo.InvariantCulture, $"loss {LossOf(weights):R}"));
    }

    private static double ScaleOf(int feature) => 1.0 / (feature + 1);

    /// <summary>Returns the expected squared error, without the noise of the labels. The true weights are all 1.</summary>
    private static double LossOf(float[] weights) => weights.Select((weight, i) => Math.Pow(ScaleOf(i) * (weight - 1), 2)).Sum();

    private static void Step(float[] weights, int[] batch, int seed, double rate)
    {
        double[] gradient = new double[Features];
        foreach (int sample in batch)
        {
            var random = new Random(sample * 31 + seed);
            double[] x = [.. Enumerable.Range(0, Features).Select(i => ScaleOf(i) * (2 * random.Next(2) - 1))];
            double error = x.Select((value, i) => value * (weights[i] - 1)).Sum() + random.NextDouble() - 0.5;
            for (int i = 0; i < Features; i++)
                gradient[i] += error * x[i] / batch.Length;
        }

        for (int i = 0; i < Features; i++)
            weights[i] -= (float)(rate * gradient[i]);
    }
}
