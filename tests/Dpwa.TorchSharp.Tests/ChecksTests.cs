using Dpwa.Monitoring;
using Dpwa.Simulation.Machines;
using Dpwa.TorchSharp.Binding;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using TorchSharp.Utils;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>The mistakes that a joined training refuses or names, and what it does with learning rates.</summary>
public sealed class ChecksTests
{
    [Fact]
    public void A_scheduler_whose_interval_is_unclear_is_rejected_before_the_first_step()
    {
        using var run = new JoinedRun(2) { Interval = null };

        Assert.Contains("SchedulerInterval.Epoch", Assert.Throws<ArgumentException>(() => run.Join(0)).Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("cosine", 0.5, true)]
    [InlineData("cosine", 1, false)]
    [InlineData("function", 0.5, true)]
    [InlineData("function", 1, false)]
    [InlineData("decay to a half", 0.5, false)]
    public void A_schedule_that_ends_long_before_the_run_gets_a_warning(string kind, double end, bool warns)
    {
        int epochs = (int)(end * JoinedRun.Epochs);
        using var run = new JoinedRun(1)
        {
            Schedule = kind == "function" ? progress => Math.Max(0, 1 - progress / end) : null,
            Scheduler = optimizer => kind switch
            {
                "cosine" => optim.lr_scheduler.CosineAnnealingLR(optimizer, epochs),
                "decay to a half" => optim.lr_scheduler.LinearLR(optimizer, 1, 0.5, epochs),
                _ => null,
            },
        };
        run.Start(0);

        run.Run();

        Assert.Equal(warns ? 1 : 0, run.Logs.Of(nameof(LogMessages.ScheduleEndsEarly)).Length);
    }

    [Fact]
    public void The_adapter_rejects_a_scheduler_whose_interval_is_unclear()
    {
        using Linear mine = nn.Linear(1, 1), theirs = nn.Linear(1, 1);
        using SGD optimizer = optim.SGD(mine.parameters(), 0.1);
        using var pair = new Pair(mine, theirs);
        pair.Mine.Follow(optim.lr_scheduler.StepLR(optimizer, 1));

        Assert.Matches("StepLR", Assert.Throws<InvalidOperationException>(() => pair.Mine.UpdateSend(0)).Message);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_program_may_step_its_scheduler_after_each_epoch_but_not_before(bool stepsBefore)
    {
        optim.lr_scheduler.LRScheduler? scheduler = null;
        using var run = new JoinedRun(1) { Scheduler = optimizer => scheduler = optim.lr_scheduler.StepLR(optimizer, 1, 0.5) };
        (DpwaTraining training, IEnumerable<IReadOnlyList<long>> loader, _, OptimizerHelper optimizer) = run.Join(0);
        List<double> rates = [];

        Exception? thrown = Record.Exception(() =>
        {
            foreach (int epoch in training.Epochs)
            {
                if (stepsBefore)
                    scheduler!.step();
                foreach (IReadOnlyList<long> _ in loader)
                    training.Step();
                rates.Add(optimizer.ParamGroups.First().LearningRate / JoinedRun.Rate);
                if (!stepsBefore)
                    scheduler!.step();
            }
        });

        Assert.Equal(stepsBefore, thrown is InvalidOperationException);
        Assert.Equal(stepsBefore ? [] : [1, 0.5, 0.25, 0.125], rates);
    }

    [Theory]
    [InlineData(0, 1, "in place of optimizer.step()")]
    [InlineData(3, 1, "Accumulation = 3")]
    [InlineData(3, 3, null)]
    public void The_batches_per_step_must_match_Accumulation(int batchesPerStep, int accumulation, string? error)
    {
        using var run = new JoinedRun(1);
        (DpwaTraining training, IEnumerable<IReadOnlyList<long>> loader, _, _) = run.Join(0, accumulation);

        Exception? thrown = Record.Exception(() =>
        {
            foreach ((int index, _) in training.Epochs.SelectMany(_ => loader).Index())
            {
                if (batchesPerStep > 0 && (index + 1) % batchesPerStep == 0)
                    training.Step();
            }
        });

        Assert.Equal(error is null, thrown is null && training.StepsTaken == JoinedRun.Epochs * JoinedRun.Samples / JoinedRun.Batch / 3);
        Assert.Contains(error ?? "", thrown?.Message ?? "", StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("indexed")]
    [InlineData("stream")]
    public void A_worker_with_data_in_another_order_is_refused(string data)
    {
        using var run = new JoinedRun(2) { Data = data, SampleAt = (rank, index) => rank == 0 ? index : JoinedRun.Samples - 1 - index };

        Exception? error = Record.Exception(() => Train(run));

        Assert.Matches("from w1 .*in its data.*DivideData = false.*--accept-other-data", error?.GetBaseException().Message);
    }

    [Fact]
    public void An_optimizer_that_trains_a_tensor_outside_the_model_fails_before_the_first_step()
    {
        using var temperature = new Parameter(ones(1));
        using var run = new JoinedRun(2) { Optimizer = weights => optim.SGD(weights.Append(temperature), 0.1) };
        (DpwaTraining training, _, _, _) = run.Join(0);
        temperature.sum().backward();
        training.Adapter.UpdateSend(0);

        DpwaConfigurationException error = Assert.Throws<DpwaConfigurationException>(training.Adapter.CheckGradients);

        Assert.Contains("parameter 2 of the optimizer, which is not in the model", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void A_loop_that_limits_its_batches_has_each_epoch_once()
    {
        using var run = new JoinedRun(1);
        (DpwaTraining training, IEnumerable<IReadOnlyList<long>> loader, _, _) = run.Join(0);
        List<int> epochs = [];
        foreach (int epoch in training.Epochs)
        {
            epochs.Add(epoch);
            foreach (IReadOnlyList<long> _ in loader.Take(20))
                training.Step();
        }

        Assert.Equal([0, 1, 2, 3], epochs);
        Assert.Equal(RunOutcome.Incomplete, training.Finish().Summary.Outcome);
    }

    [Theory]
    [InlineData(101)]
    [InlineData(81)]
    public void A_short_batch_is_filled_with_other_samples_of_the_samplers_range(int size)
    {
        using Linear net = nn.Linear(1, 1);
        using SGD optimizer = optim.SGD(net.parameters(), 0.1);
        using IterableDataLoader loader = utils.data.DataLoader(
            utils.data.TensorDataset(arange(101)), 10, new FisherYatesShuffler(size), drop_last: true);
        var cluster = new VirtualCluster(new() { Workers = [new("w1", "w1", 1)] }, seed: 1);
        using var training = DpwaTraining.Join(net, optimizer, loader, 1, options: new() { Connect = set => cluster.Connect(0, set) });
        List<long[]> batches = [];
        foreach (IList<Tensor> batch in training.Loader)
        {
            batches.Add([.. batch[0].data<long>()]);
            training.Step();
        }

        Assert.Equal(Enumerable.Range(0, size).Select(index => (long)index), batches.SelectMany(batch => batch).Distinct().Order());
        Assert.All(batches, batch => Assert.InRange(batch.Distinct().Count(), 9, 10));
    }

    [Fact]
    public void Random_augmentation_is_not_other_data()
    {
        var random = new Random(1);
        using var run = new JoinedRun(2) { SampleAt = (_, index) => index + JoinedRun.Samples * random.Next(100) };

        Train(run);

        Assert.Equal([0, 0], run.Seen.Ends.Select(end => end.Summary.SamplesUnread));
    }

    [Theory]
    [InlineData(true, 2)]
    [InlineData(false, 0)]
    public void Frozen_tensors_that_differ_are_reported(bool differs, int warnings)
    {
        using var run = new JoinedRun(2)
        {
            Prepare = (rank, net) => net.parameters().Last().fill_(differs ? rank : 0).requires_grad = false,
        };

        Train(run);

        Assert.Equal(warnings, run.Logs.Of(nameof(LogMessages.HasOtherFrozenTensors)).Length);
    }

    [Theory]
    [InlineData(1, 1)]
    [InlineData(2, 0)]
    public void Identical_first_steps_cause_a_warning(double theirStep, int warnings)
    {
        using Linear mine = nn.Linear(1, 1, hasBias: false), theirs = nn.Linear(1, 1, hasBias: false);
        using IDisposable noGradients = no_grad();
        theirs.weight.copy_(mine.weight.fill_(1));
        using var pair = new Pair(mine, theirs);

        pair.Step(() => (_, _) = (mine.weight.add_(1), theirs.weight.add_(theirStep)));
        pair.Step();
        pair.Step();

        Assert.Equal(warnings, pair.Log.Count(line => line.Event == nameof(LogMessages.TrainsOnSameBatches)));
    }

    [Fact]
    public void A_worker_that_copies_the_model_continues_a_plateau_schedule()
    {
        List<optim.lr_scheduler.LRScheduler> schedulers = [];
        using var run = new JoinedRun(2) { Interval = null, Scheduler = Plateau };
        run.Start(0);
        run.Start(1, after: 600);
        run.After(TimeSpan.FromSeconds(30), () => Array.ForEach([1.0, 1.0], loss => schedulers[0].step(loss)));

        run.Run();

        Assert.Equal([JoinedRun.Rate / 10], run.Seen.Steps.Where(step => step.Progress > 0.5).Select(step => step.Rate).Distinct(), Close);

        optim.lr_scheduler.LRScheduler Plateau(OptimizerHelper optimizer)
        {
            schedulers.Add(optim.lr_scheduler.ReduceLROnPlateau(optimizer, patience: 0));
            return schedulers[^1];
        }

        static bool Close(double one, double other) => Math.Abs(one - other) < 1e-12;
    }

    [Fact]
    public void The_scale_changes_the_step_of_AdamW_but_not_the_settings_that_the_program_sees()
    {
        using Linear net = nn.Linear(1, 1, hasBias: false, dtype: float64);
        using AdamW optimizer = optim.AdamW(net.parameters(), 1e-3, weight_decay: 0.1);
        double before = net.weight.item<double>();
        net.weight.sum().backward();

        var scale = new OptimizerScale { LearningRate = 2, WeightDecay = 0.25, Workers = 2, Beta1Phase = 1, Beta2Power = 2 };
        new ScaledStep([optimizer], isScaled: true, measuresSlope: false).Step(optimizer, scale);

        var state = (AdamW.State)optimizer.state_dict().State[0];
        Assert.Equal(1 - 0.9 * 0.9, state.exp_avg.item<double>(), 1e-9);
        Assert.Equal(1 - 0.999 * 0.999, state.exp_avg_sq.item<double>(), 1e-9);
        Assert.Equal((0.9, 0.999), ((optim.IBetas)optimizer.ParamGroups.First()).Betas);
        Assert.Equal(before * (1 - 5e-5) - 2e-3, net.weight.item<double>(), 1e-9);
        Assert.Equal(1e-3, optimizer.ParamGroups.First().LearningRate);
    }

    [Fact]
    public void With_one_DDP_rank_the_steps_are_those_of_a_single_process()
    {
        using var run = new JoinedRun(2) { DdpRanks = 1 };

        Train(run);

        Assert.Equal(run.Alone().Steps.Count, run.Seen.Logs[^1].Step);
    }

    private static void Train(JoinedRun run)
    {
        run.Start(0);
        run.Start(1);
        run.Run();
    }
}
