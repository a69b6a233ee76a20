using Dpwa.Tests.Shared;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.optim.lr_scheduler;

namespace Dpwa.TorchSharp.Tests;

/// <summary>Several optimizers, a schedule function and the program's own resume, each against the same loop without Dpwa.</summary>
public sealed class JoinOptionsTests
{
    [Theory]
    [InlineData(1, null)]
    [InlineData(3, null)]
    [InlineData(3, 6)]
    public void Two_networks_with_their_own_optimizers_and_schedulers_train_as_without_dpwa(int criticSteps, int? resumesAt)
    {
        using var folder = new TemporaryFolder();
        int[] batches = [.. Enumerable.Range(1, 13)];
        using Gan expected = new(), first = new(), resumed = new();
        foreach (int batch in batches)
        {
            expected.Train(batch, criticSteps, () => expected.Optimizers[0].step(), () => expected.Optimizers[1].step());
            Array.ForEach(expected.Schedulers, scheduler => scheduler.step());
        }

        Train(first);
        Train(resumed);

        Assert.Equal(expected.Weights, first.Weights);
        Assert.Equal(expected.Weights, resumed.Weights);

        void Train(Gan gan)
        {
            using var training = DpwaTraining.Join(gan.Nets, gan.Optimizers, batches, epochs: 1);
            Array.ForEach(gan.Schedulers, scheduler => training.Follow(scheduler, SchedulerInterval.Step));
            if (File.Exists(folder["checkpoint"]))
                TorchCheckpoint.Load(folder["checkpoint"], training);
            List<long?> multiples = [];
            foreach (int batch in training.Loader)
            {
                gan.Train(batch, criticSteps, () => training.Step(gan.Optimizers[0]), () => training.Step());
                multiples.Add(training.Every(2));
                if (batch == resumesAt)
                    TorchCheckpoint.Save(folder["checkpoint"], training);
            }

            Assert.Equal([8, 10, 12], multiples.OfType<long>().Where(step => step > 6));
            Assert.Equal(RunOutcome.Completed, training.Finish().Summary.Outcome);
        }
    }

    [Fact]
    public void A_schedule_function_follows_the_run_on_slow_and_late_workers()
    {
        using var run = new JoinedRun(2) { Scheduler = _ => null, Schedule = progress => 1 - progress };
        run.Start(0, slowdown: 3);
        run.Start(1, after: 400);

        run.Run();

        Assert.All(run.Seen.Steps, step => Assert.Equal(1 - step.Progress, step.Rate / JoinedRun.Rate, 1e-9));
        Assert.InRange(run.Seen.Steps[^1].Progress, 0.99, 1);
    }

    public static TheoryData<string, string> Resumes =>
        new MatrixTheoryData<string, string>(["step", "sequential", "chained", "cycle"], ["before", "after", "replayed"]);

    [Theory]
    [MemberData(nameof(Resumes))]
    public void A_program_resumes_at_its_own_step_whenever_it_loads_its_optimizer(string kind, string loaded)
    {
        const int done = 12;
        using Linear net = nn.Linear(1, 1);
        using SGD earlier = optim.SGD(net.parameters(), 1), optimizer = optim.SGD(net.parameters(), 1);
        double[] expected = Advance(Create(earlier), earlier, 20);
        optimizer.ParamGroups.First().LearningRate = loaded == "before" ? expected[done] : 1;
        LRScheduler scheduler = Create(optimizer);
        Advance(scheduler, optimizer, loaded == "replayed" ? done : 0);
        if (loaded == "after")
            optimizer.ParamGroups.First().LearningRate = expected[done];
        var options = new DpwaTrainingOptions { Scheduler = scheduler, SchedulerInterval = SchedulerInterval.Step, StepsDone = done };
        List<(int Step, double Rate)> seen = [];

        using var training = DpwaTraining.Join(net, optimizer, Enumerable.Range(0, 5).ToArray(), epochs: 4, options: options);
        foreach (int step in training.Epochs.SelectMany(epoch => training.Loader.Select(batch => 5 * epoch + batch)))
        {
            seen.Add((step, optimizer.ParamGroups.First().LearningRate));
            training.Step();
        }

        Assert.Equal(expected.Index().Skip(done), seen);

        LRScheduler Create(SGD one) => kind switch
        {
            "step" => StepLR(one, 3, 0.5),
            "sequential" => SequentialLR(one, [LinearLR(one, 0.1, 1, 4), CosineAnnealingLR(one, 16)], [4]),
            "chained" => ChainedLR([ConstantLR(one, 0.5, 15), ExponentialLR(one, 0.9)]),
            _ => OneCycleLR(one, 2, total_steps: 21),
        };

        static double[] Advance(LRScheduler scheduler, SGD one, int steps)
        {
            double[] rates = new double[steps];
            for (int step = 0; step < steps; step++, scheduler.step())
                rates[step] = one.ParamGroups.First().LearningRate;
            return rates;
        }
    }

    private sealed class Gan : IDisposable
    {
        public Gan()
        {
            Optimizers = [optim.Adam(Nets[0].parameters(), 0.1), optim.SGD(Nets[1].parameters(), 0.01, momentum: 0.5)];
            Schedulers = [StepLR(Optimizers[0], 4, 0.5), ExponentialLR(Optimizers[1], 0.9)];
        }

        public Linear[] Nets { get; } = [nn.Linear(1, 1).Filled(1), nn.Linear(1, 1).Filled(2)];

        public OptimizerHelper[] Optimizers { get; }

        public LRScheduler[] Schedulers { get; }

        public float[] Weights => [.. Nets.SelectMany(net => net.parameters()).Select(one => one.item<float>())];

        public void Train(int batch, int criticSteps, Action stepCritic, Action stepGenerator)
        {
            using IDisposable scope = NewDisposeScope();
            Tensor fake = Nets[1].forward(ones(1) * batch);
            Optimizers[0].zero_grad();
            Nets[0].forward(fake.detach()).square().backward();
            stepCritic();
            if (batch % criticSteps != 0)
                return;
            Optimizers[1].zero_grad();
            Nets[0].forward(fake).neg().backward();
            stepGenerator();
        }

        public void Dispose() => Array.ForEach<IDisposable>([.. Optimizers, .. Nets], one => one.Dispose());
    }
}
