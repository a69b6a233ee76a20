using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>Trains models that are staged as on a GPU, in virtual time.</summary>
public sealed class GpuTrainingTests
{
    [Theory]
    [InlineData("sparse")]
    [InlineData("ad-psgd")]
    public void Workers_learn_with_a_moving_average_and_copy_nothing_synchronously(string method)
    {
        using var run = new JoinedRun(2) { Method = method, IsOnGpu = true, Decay = 0.9 };
        Dictionary<int, long> copiedInFirstEpoch = [];
        run.AfterEpoch = training =>
        {
            long copied = run.Sets[training.Rank].Staging.CopiedBytes;
            if (!training.IsDone && !copiedInFirstEpoch.TryAdd(training.Rank, copied))
                Assert.Equal(copiedInFirstEpoch[training.Rank], copied);
            return Task.CompletedTask;
        };
        run.Start(0);
        run.Start(1);

        run.Run();

        Assert.Equal(2, copiedInFirstEpoch.Count);
        Assert.All(run.Seen.Ends, end => Assert.All(end.Weights[..4], weight => Assert.Equal(1, weight, 0.01)));
        Assert.All(run.Averages[0].parameters().First().data<float>().ToArray(), weight => Assert.Equal(1, weight, 0.01));
        Assert.All(run.Logs.Warnings, line => Assert.Contains("InitialWeights", line.Event, StringComparison.Ordinal));
    }

    [Fact]
    public void A_step_reports_the_loss_of_the_step_before()
    {
        using var run = new JoinedRun(2) { Method = "sparse", IsOnGpu = true };
        (DpwaTraining training, IEnumerable<IReadOnlyList<long>> loader, Sequential _, OptimizerHelper _) = run.Join(0);
        RunMetrics before = training.Metrics;
        foreach (IReadOnlyList<long> _ in loader.Take(10))
        {
            using Tensor loss = tensor((float)training.StepsTaken);
            before = training.Metrics;
            training.Step(loss);
            run.Sets[0].Queue.TryReport();
        }

        Assert.Equal(8, training.Metrics.LossSince(before), 1e-9);
    }
}
