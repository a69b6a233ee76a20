using Dpwa.Monitoring;
using Dpwa.Tests.Policies;
using Dpwa.Tests.Support;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Measures the accuracy beside an outlier over several seeds. <see cref="OutlierTests"/> has the quick cases.</summary>
public class OutlierSeedTests
{
    /// <summary>The first worker has a flipped bit in an exponent, or a learning rate that is 100 times too high.</summary>
    [Theory]
    [InlineData("with a flipped bit", "ad-psgd")]
    [InlineData("with a flipped bit", "sparse")]
    [InlineData("with a learning rate that becomes wrong", "ad-psgd")]
    [InlineData("with a learning rate that becomes wrong", "sparse")]
    public void A_bad_model_does_not_spoil_the_others(string way, string method)
    {
        double without = Enumerable.Range(1, 8).Average(seed => Accuracy(seed, hasBadWorker: false));
        double with = Enumerable.Range(1, 8).Average(seed => Accuracy(seed, hasBadWorker: true));
        Assert.True(with > without - 0.02, $"the others classify {with:0.000} correctly, and {without:0.000} without the bad worker");

        double Accuracy(int seed, bool hasBadWorker)
        {
            using var training = new Scenario(hasBadWorker ? 4 : 3)
            {
                Seed = seed,
                Options = new() { Method = method },
                Network = new() { Latency = 0.04 * Scenario.StepTime.TotalSeconds },
            };
            training.Train(200);
            if (hasBadWorker && way == "with a flipped bit")
                training[0].Weights = [.. training[0].Weights.Select((weight, i) => i == 7 ? 1e30f : weight)];
            else if (hasBadWorker)
                training[0].Rate *= 100;
            training.Train(way == "with a flipped bit" ? 200 : 40);

            // With sparse gossip, the bad worker is the first to notice. The square of its flipped weight is not finite in float32.
            string verdict = method != "sparse" ? nameof(LogMessages.PeerRejected)
                : way == "with a flipped bit" ? nameof(LogMessages.ModelNotFinite)
                : nameof(LogMessages.OwnUpdatesDiscarded);
            Assert.Equal(hasBadWorker, training.Logged(verdict).Length > 0);
            return training.Workers[1..].Min(worker => worker.Accuracy);
        }
    }
}
