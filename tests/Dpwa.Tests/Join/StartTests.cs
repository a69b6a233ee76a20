using Dpwa.Monitoring;
using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Join;

/// <summary>Workers start at different times, and from different weights.</summary>
public class StartTests
{
    [Theory]
    [InlineData(2, null)]
    [InlineData(8, null)]
    [InlineData(3, 2000.0)]
    public void With_bootstrap_first_all_start_from_the_weights_of_the_first_worker(int workers, double? bytesPerSecond)
    {
        using var training = new Scenario(workers)
        {
            Options = new() { Bootstrap = BootstrapSource.First },
            Network = new() { Latency = 0.0005, BytesPerSecond = bytesPerSecond is { } rate ? rate : default(Distribution?) },
        };
        foreach (ScenarioWorker worker in training.Workers)
        {
            worker.Initialize(seed: 10 + worker.Index);
            worker.Rate = 0;
        }

        float[] first = training[0].Weights;
        training.Train(200);
        Assert.All(training.Workers, worker => Assert.Equal(first, worker.Weights, (a, b) => Math.Abs(a - b) < 1e-3));
        Assert.Empty(training.Logged(nameof(LogMessages.DifferentInitialWeights)));
    }

    [Fact]
    public void A_peer_that_has_not_started_is_a_warning_only_after_a_minute()
    {
        using var training = new Scenario(2);
        training.Train(500, only: [0]);
        Assert.Empty(training.Warnings);
        Assert.Single(training.Logged(nameof(LogMessages.PeerHasNotStarted)));
        training.Train(500, only: [0]);
        Assert.Single(training.Warnings).AssertIs(nameof(LogMessages.PeerFailed), ("Peer", "w2"), ("Kind", FailureKind.Unreachable));
    }
}
