using Dpwa.Monitoring;
using Dpwa.Tests.Decisions;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Measures the accuracy beside an outlier over several seeds. <see cref="OutlierTests"/> has the quick cases.</summary>
public class OutlierSeedTests
{
    /// <summary>The first worker has a flipped bit in an exponent, or a learning rate that is 100 times too high.</summary>
    [Theory]
    [InlineData("with a flipped bit", PayloadCodec.Float32)]
    [InlineData("with a flipped bit", PayloadCodec.Difference)]
    [InlineData("with a learning rate that becomes wrong", PayloadCodec.Float32)]
    public void A_bad_model_does_not_spoil_the_others(string way, PayloadCodec codec)
    {
        double without = Enumerable.Range(1, 8).Average(seed => Accuracy(seed, hasBadWorker: false));
        double with = Enumerable.Range(1, 8).Average(seed => Accuracy(seed, hasBadWorker: true));
        Assert.True(with > without - 0.02, $"the others classify {with:0.000} correctly, and {without:0.000} without the bad worker");

        double Accuracy(int seed, bool hasBadWorker)
        {
            using var training = new Scenario(hasBadWorker ? 4 : 3)
            {
                Seed = seed,
                Options = new() { Codec = codec },
                Network = new() { Latency = 0.04 * Scenario.StepTime.TotalSeconds },
            };
            training.Train(200);
            if (hasBadWorker && way == "with a flipped bit")
                training[0].Weights = [.. training[0].Weights.Select((weight, i) => i == 7 ? 1e30f : weight)];
            else if (hasBadWorker)
                training[0].Rate *= 100;
            training.Train(way == "with a flipped bit" ? 200 : 40);
            Assert.Equal(hasBadWorker, training.Logged(nameof(LogMessages.PeerRejected)).Length > 0);
            return training.Workers[1..].Min(worker => worker.Accuracy);
        }
    }
}
