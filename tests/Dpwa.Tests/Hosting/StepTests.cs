using Dpwa.Hosting;
using Dpwa.Progress;
using Dpwa.Simulation.Machines;
using Dpwa.Training;

namespace Dpwa.Tests.Hosting;

/// <summary>Tests the order of a step as <see cref="Worker"/> documents it, on one worker in virtual time.</summary>
public sealed class StepTests : IDisposable
{
    private const int Batch = 4;

    private static readonly TimeSpan NoLimit = Timeout.InfiniteTimeSpan;
    private static readonly StepInput NoInput = new(Loss: 1, OptimizerKind.None, ScalingMode.Full, Slope: null);

    private readonly Worker _worker =
        new VirtualCluster(new DpwaOptions { Workers = [new("w1", "w1", 1)] }, seed: 1)
            .Connect(0, new VirtualModel(ParameterLayout.Flat(8))).Worker;

    [Fact]
    public void The_first_call_ends_no_step_and_the_loop_ends_with_the_plan()
    {
        _worker.BeginPlan(PlanRequest.Of(DataKind.Divided, samples: 3 * Batch, Batch, epochs: 1, steps: null, seed: 0));
        List<StepReport> reports = [_worker.Step(NoInput, NoLimit)!.Value];
        while (reports[^1].Continues)
        {
            _worker.BeginStep(loss: 1, NoLimit);
            _worker.Batches.Draw(Batch);
            reports.Add(_worker.Step(NoInput with { Consumed = 1, Tokens = 10 }, NoLimit)!.Value);
        }

        Assert.Equal([false, true, true, true], reports.Select(report => report.Update is not null));
        Assert.All(reports, report => Assert.True(report.IsMain));
        Assert.Equal((3 * Batch, 30), (_worker.View.Metrics.Samples, _worker.View.Metrics.Tokens));
        Assert.False(_worker.IsInStep);
    }

    [Fact]
    public void Samples_that_the_program_has_chosen_advance_the_plan()
    {
        _worker.BeginPlan(new PlanRequest(DataKind.Counted, LengthUnit.Steps, Length: 4, Samples: 0, Batch));
        _worker.Step(NoInput, NoLimit);
        _worker.BeginStep(loss: 1, NoLimit);

        _worker.Step(NoInput with { Counted = 2 * Batch }, NoLimit);

        Assert.Equal(2 * Batch, _worker.View.Metrics.Samples);
        Assert.Equal(0.5, _worker.View.Progress);
    }

    public void Dispose() => _worker.Dispose();
}
