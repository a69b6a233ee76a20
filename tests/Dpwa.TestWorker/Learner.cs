namespace Dpwa.TestWorker;

/// <summary>
/// A worker that really learns: least squares on its own noisy samples. The optimum is slightly different for each
/// worker, so the losses fall and differ, and the models stay apart.
/// </summary>
internal static class Learner
{
    private const int Length = 4096, Batch = 32;
    private const float Rate = 0.012f;

    /// <summary>Trains until it is told to stop.</summary>
    public static async Task RunAsync(string name, DpwaOptions options, TimeSpan pause)
    {
        var random = new Random(name.Sum(letter => letter));
        float[] own = [.. Enumerable.Range(0, Length).Select(k => MathF.Sin(k) + 0.15f * Normal(random))];
        float[] x = [.. Enumerable.Range(0, Length).Select(_ => Normal(random))];
        await using var worker = new DpwaConnection(name, options);
        double loss = Loss(x, own, random);
        while (!StopSignal.Token.IsCancellationRequested)
        {
            worker.UpdateSend(x, loss);
            for (int k = 0; k < Length; k++)
                x[k] -= Rate * (x[k] - own[k] + 0.4f * Normal(random));
            await Task.Delay(pause * (0.8 + 0.4 * random.NextDouble()), StopSignal.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            loss = Loss(x, own, random);
            worker.AddSamples(Batch);
            worker.UpdateWait(x, loss);
        }
    }

    // The loss of a batch is a noisy estimate of the whole loss.
    private static double Loss(float[] x, float[] own, Random random) =>
        x.Zip(own, (a, b) => (double)(a - b) * (a - b)).Average() * (1 + 0.08 * Normal(random)) + 0.02;

    private static float Normal(Random random) =>
        (float)(Math.Sqrt(-2 * Math.Log(1 - random.NextDouble())) * Math.Cos(2 * Math.PI * random.NextDouble()));
}
