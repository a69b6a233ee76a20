using Dpwa.Cli.Watch;
using Dpwa.Monitoring;

namespace Dpwa.Cli.Tests.Watch;

public sealed class ClusterProgressTests
{
    [Theory]
    [InlineData(2.19532, 1330.4, ", loss 2.195, 1,330 samples/s")]
    [InlineData(null, 0.25, ", 0.25 samples/s")]
    [InlineData(null, null, "")]
    public void The_progress_line_shows_loss_and_throughput_when_available(double? loss, double? rate, string text) =>
        Assert.Equal(text, new ClusterProgress(0.5, SecondsLeft: null) { Loss = loss, SamplesPerSecond = rate }.Details);

    [Fact]
    public async Task The_step_is_that_of_the_program_and_the_evaluation_is_the_latest_of_the_main_process()
    {
        using var cluster = new FakeCluster(3);
        Report(worker: 0, evaluatedAt: 50, loss: 2.5, isMain: false);
        Report(worker: 1, evaluatedAt: 100, loss: 2.1, isMain: false);
        Report(worker: 2, evaluatedAt: 100, loss: 1.88649, isMain: true);
        cluster.Workers[0].Status = cluster.Workers[0].Status! with { IsEvaluating = true };

        ClusterView view = await cluster.AskAsync();

        Assert.Equal(["evaluating", "running", "running"], view.Workers.Select(worker => worker.Condition));
        Assert.Equal("step 100 of 800", $"{view.Progress?.Step}");
        Assert.Equal("Evaluation at step 100: eval_loss 1.886, eval_f1 NaN", view.EvaluationText);

        void Report(int worker, long evaluatedAt, double loss, bool isMain) =>
            cluster.Workers[worker].Status = cluster.Workers[worker].Status! with
            {
                Step = 133,
                Progress = 0.125,
                RunStep = ProgramStep.At(0.125, total: 800),
                IsMain = isMain,
                Evaluation = Evaluation.Of(evaluatedAt, [new("eval_loss", loss), new("eval_f1", double.NaN)]),
            };
    }
}
