using System.Runtime.InteropServices;
using Dpwa.Simulation;

namespace Dpwa.Tests.Simulation;

/// <summary>Tests the simulation of workers that train custom models.</summary>
public sealed class TrainingSimulationTests
{
    private const float Rate = 0.01f;
    private static readonly DpwaOptions Gossip = GossipMethods.Options("ad-psgd");

    [Fact]
    public void The_same_seed_gives_the_same_models_to_the_last_bit()
    {
        Assert.Equal(Train(seed: 1), Train(seed: 1));
        Assert.NotEqual(Train(seed: 1), Train(seed: 2));

        static float[] Train(int seed)
        {
            Model[] models = Models(5, i => i);
            Simulation(new() { Options = Gossip, Seed = seed }, models).Advance(20);
            return [.. models.SelectMany(model => model.Values)];
        }
    }

    /// <summary>As on the thread of a window. .NET then continued workers on other threads, which ended the process.</summary>
    [Fact]
    public void A_simulation_runs_on_a_thread_with_a_synchronization_context()
    {
        SynchronizationContext? before = SynchronizationContext.Current, window = new WindowContext();
        Model[] models = Models(5, i => i), expected = Models(5, i => i);
        Simulation(new() { Options = Gossip }, expected).Advance(200);
        SynchronizationContext.SetSynchronizationContext(window);
        try
        {
            Simulation(new() { Options = Gossip }, models).Advance(200);
            Assert.Same(window, SynchronizationContext.Current);
        }
        finally
        {
            SynchronizationContext.SetSynchronizationContext(before);
        }

        Assert.Equal(expected.Select(model => model.Values), models.Select(model => model.Values));
    }

    [Fact]
    public async Task A_simulation_runs_in_a_task_of_another_scheduler()
    {
        Model[] models = Models(5, i => i), expected = Models(5, i => i);
        Simulation(new() { Options = Gossip }, expected).Advance(200);
        var tasks = new TaskFactory(new ConcurrentExclusiveSchedulerPair().ExclusiveScheduler);
        await tasks.StartNew(() => Simulation(new() { Options = Gossip }, models).Advance(200));
        Assert.Equal(expected.Select(model => model.Values), models.Select(model => model.Values));
    }

    /// <summary>
    /// After T steps with the learning rate η, the loss ½x² of the mean model is ½·exp(−2ηT·v̄). It depends only on the
    /// mean speed v̄ of the workers.
    /// </summary>
    [Theory]
    [InlineData(0, 1)]
    [InlineData(1, 10)]
    [InlineData(4, 3)]
    public void Stragglers_do_not_reduce_the_progress_of_other_workers(int count, double slowdown)
    {
        Model[] models = Models(8, _ => 0);
        TrainingSimulation simulation =
            Simulation(new() { Options = Gossip, Speeds = [.. Enumerable.Repeat(1 / slowdown, count)] }, models);
        simulation.Advance(200);

        double speed = Enumerable.Range(0, 8).Average(simulation.StepsOf) / 200;
        Assert.Equal((8 - count + count / slowdown) / 8, speed, 0.02);
        double theory = 0.5 * Math.Exp(-2 * Rate * 200 * speed), mean = Loss(models.Average(model => model.Values[0]));
        Assert.InRange(mean, 0.95 * theory, 1.05 * theory);
        Assert.All(models.Skip(count), model => Assert.InRange(Loss(model.Values[0]), 0, 1.1 * theory));
    }

    [Fact]
    public void Without_options_all_workers_take_the_mean_step_at_the_pace_of_the_slowest()
    {
        Model[] models = Models(4, optimum: i => i);
        var settings = new TrainingSettings { Speeds = [0.1], StepTime = TimeSpan.FromSeconds(1), Jitter = 0 };
        TrainingSimulation simulation = Simulation(settings, models);
        simulation.Advance(100);

        // All models start at 1, and the mean of their optima is 1.5.
        double expected = 1.5 - 0.5 * Math.Pow(1 - Rate, 100);
        Assert.All(models, model => Assert.Equal(expected, model.Values[0], 1e-5));
        Assert.Equal(1000, simulation.Time.TotalSeconds, 1.0);
    }

    [Fact]
    public void StepsUntil_stops_at_the_first_success_or_at_the_step_limit()
    {
        Model[] models = Models(2, _ => 0);
        TrainingSimulation simulation = Simulation(new() { Options = Gossip }, models);
        int evaluations = 0;
        Assert.Equal(30, simulation.StepsUntil(() => ++evaluations == 3, every: 10));
        Assert.Null(simulation.StepsUntil(() => false, every: 10, maxSteps: 45));
        Assert.Equal(45, simulation.Steps);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(1000)]
    public void The_final_merge_waits_for_the_slowest_and_gives_every_worker_the_mean(double slowdown)
    {
        // Without exchanges, each model depends only on its own steps. Without copies, the slowest is not left out as stale.
        Model[] models = Models(5, optimum: i => 10 * i);
        DpwaOptions apart = Gossip with { FetchProbability = 0, Bootstrap = BootstrapSource.None };
        var settings = new TrainingSettings { Options = apart, Speeds = [1 / slowdown] };
        TrainingSimulation simulation = Simulation(settings, models);
        simulation.Advance(20);
        TimeSpan trained = simulation.Time;

        Assert.All(simulation.FinalMerge(), result => Assert.Equal(4, result.Merged));
        double mean = Enumerable.Range(0, 5).Average(i => 10 * i + (1 - 10 * i) * Math.Pow(1 - Rate, simulation.StepsOf(i)));
        Assert.All(models, model => Assert.Equal(mean, model.Values[0], 1e-4));
        Assert.Equal(20, simulation.Steps);
        Assert.True(simulation.Time > trained);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Training_continues_after_a_final_merge(bool gossips)
    {
        Model[] models = Models(4, optimum: i => 10 * i);
        TrainingSimulation simulation = Simulation(new() { Options = gossips ? Gossip : null }, models);
        for (int merges = 1; merges <= 2; merges++)
        {
            simulation.Advance(20);
            Assert.All(simulation.FinalMerge(), result => Assert.Equal(3, result.Merged));
            Assert.All(models, model => Assert.Equal(models[0].Values, model.Values));
            Assert.Equal(20 * merges, simulation.Steps);
        }
    }

    [Fact]
    public void Loaded_weights_are_not_averaged_with_the_old_ones_of_a_peer()
    {
        double undisturbed = Math.Pow(1 - Rate, 30);
        Assert.Equal(undisturbed, AfterRollBack(notifies: true), 1e-4);
        Assert.NotEqual(undisturbed, AfterRollBack(notifies: false), 0.1);

        static double AfterRollBack(bool notifies)
        {
            Model[] models = Models(2, _ => 0);
            DpwaOptions unfiltered = Gossip with { Policies = new() { OutlierFilter = false } };
            TrainingSimulation simulation = Simulation(new() { Options = unfiltered }, models);
            simulation.Advance(200);
            Array.Fill(models[^1].Values, 1);
            if (notifies)
                simulation.WeightsLoaded(1);
            simulation.Advance(30);
            return models[^1].Values[0];
        }
    }

    [Fact]
    public void A_configuration_for_another_number_of_workers_is_rejected()
    {
        DpwaOptions three = Gossip with { Workers = [new("a", "h", 1), new("b", "h", 2), new("c", "h", 3)] };
        ArgumentException error = Assert.Throws<ArgumentException>(() => Simulation(new() { Options = three }, Models(2, _ => 0)));
        Assert.Contains("list 3 workers, but there are 2 trainers", error.Message, StringComparison.Ordinal);
    }

    private static TrainingSimulation Simulation(TrainingSettings settings, Model[] models) =>
        new(settings, [.. models.Select(model => new VirtualTrainer(model, model.Step))]);

    private static Model[] Models(int count, Func<int, float> optimum) =>
        [.. Enumerable.Range(0, count).Select(i => new Model(optimum(i)))];

    private static double Loss(double x) => x * x / 2;

    /// <summary>A model with the loss ½(x − optimum)², trained without noise.</summary>
    private sealed class WindowContext : SynchronizationContext;

    private sealed class Model(float optimum) : IParameterSet
    {
        public float[] Values { get; } = [1, 1, 1];

        public ParameterLayout Layout { get; } = ParameterLayout.Flat(3);

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(Values.AsSpan());

        public double Step()
        {
            for (int i = 0; i < Values.Length; i++)
                Values[i] -= Rate * (Values[i] - optimum);
            return Loss(Values[0] - optimum);
        }
    }
}
