using System.Globalization;
using Dpwa.Simulation;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning;

/// <summary>A training run: one line of the results.</summary>
/// <param name="Problem">The name of the <see cref="Learning.Problem"/>.</param>
/// <param name="Workers">The number of workers.</param>
internal sealed record Trial(string Problem, int Workers)
{
    public const string AllReduce = "all-reduce", Gossip = "ad-psgd";
    public const string Columns = "problem,workers,method,optimizer,learning rate,split,slowdown,step ms,Mbit/s,model MB,seed";

    // At a constant learning rate, workers with different classes forget between two exchanges. So they train for a
    // fixed number of steps, and only the accuracy at the end counts.
    private const int FixedSteps = 800;

    // Models are copied often and tested rarely. Once a test succeeds, the copies since the last one are tested too.
    private const int StepsPerCopy = 5, CopiesPerTest = 5;

    /// <summary>One of <see cref="DpwaMethods"/>, or an all-reduce of the gradients.</summary>
    public string Method { get; init; } = Gossip;

    public string Optimizer { get; init; } = Model.Sgd;

    public double LearningRate { get; init; } = 0.01;

    /// <summary>true if each worker has only samples of its own classes; false if each has a fair sample.</summary>
    public bool ByLabel { get; init; }

    /// <summary>Whether a training with fair samples, too, takes 800 steps instead of running to its target.</summary>
    public bool HasFixedSteps { get; init; }

    /// <summary>The key of the policy that is switched off; null for none.</summary>
    public string? Without { get; init; }

    /// <summary>Whether the first worker's learning rate is 100 times too high from step 400 on.</summary>
    public bool Diverges { get; init; }

    /// <summary>How many times slower the first worker is.</summary>
    public int Slowdown { get; init; } = 1;

    /// <summary>The duration of a step in virtual milliseconds.</summary>
    public int StepTime { get; init; } = 100;

    /// <summary>The bandwidth of each worker's link in Mbit/s.</summary>
    public int Bandwidth { get; init; } = 1000;

    /// <summary>The size of the parameters in MB, as the network sees it. 0 means the real size.</summary>
    public int ModelSize { get; init; }

    /// <summary>The seed of the initial model, the division of the data, the batches and the simulation.</summary>
    public int Seed { get; init; } = 1;

    /// <summary>The mean speed of the workers. A fast one has 1.</summary>
    public double MeanSpeed => (Workers - 1 + 1.0 / Slowdown) / Workers;

    /// <summary>The same training with equal workers and a fast network.</summary>
    public Trial Undelayed => this with { Slowdown = 1, StepTime = 100, Bandwidth = 1000, ModelSize = 0 };

    private string Split =>
        (ByLabel ? "by label" : HasFixedSteps ? "fair for 800 steps" : "fair") + (Diverges ? " with one diverging" : "");

    /// <summary>The cells of this trial in the results.</summary>
    public override string ToString() => string.Create(
        CultureInfo.InvariantCulture,
        $"{Problem},{Workers},{Method}{(Without is null ? "" : $" without {Without}")},{Optimizer},{LearningRate},{Split},"
            + $"{Slowdown},{StepTime},{Bandwidth},{ModelSize},{Seed}");

    /// <summary>Trains until the model of every worker reaches the target, or for 800 steps.</summary>
    public Outcome Run(Problem problem)
    {
        DpwaMethods.ThrowIfGone(Method, ToString());
        Learner[] learners = CreateLearners(problem);
        TrainingSimulation simulation = Simulate(learners[0].Model, [.. learners.Select(learner => learner.Trainer)]);
        Model[] models = [.. learners.Select(learner => learner.Model).Distinct()];
        return ByLabel || HasFixedSteps
            ? TrainFixedSteps(problem, learners, models, simulation)
            : TrainToTarget(problem, models, simulation);
    }

    /// <summary>
    /// Returns the outcome of an all-reduce from that of <see cref="Undelayed"/>, without training again: a slow worker or network delays
    /// an all-reduce, but does not change what it learns.
    /// </summary>
    public Outcome Delay(Outcome undelayed, Problem problem)
    {
        if (undelayed.Merged is not { } learned)
            return undelayed;
        Model model = CreateLearners(problem)[0].Model;
        TrainingSimulation simulation = Simulate(
            model, [.. Enumerable.Repeat(new VirtualTrainer(model.Parameters, () => 0), Workers)]);
        simulation.Advance(learned.Steps);
        learned = learned with { Seconds = simulation.Time.TotalSeconds };
        return new(learned, learned);
    }

    private static Outcome TrainToTarget(Problem problem, Model[] models, TrainingSimulation simulation)
    {
        var test = new ModelTest(problem);
        Learned? merged = null, worst = null;
        while (worst is null && simulation.Steps < problem.MaxSteps)
        {
            using DisposeScope scope = NewDisposeScope();
            var copies = new List<(Learned When, Tensor Models)>();
            while (copies.Count < CopiesPerTest)
            {
                simulation.Advance(StepsPerCopy);
                copies.Add((new(simulation.Steps, simulation.Time.TotalSeconds, problem.Target), Copy(models)));
            }

            merged ??= First(copy => test.IsReached(copy.mean([0])));
            if (merged is not null)
                worst = First(copy => copy.unbind().All(test.IsReached));

            Learned? First(Func<Tensor, bool> isReached) =>
                isReached(copies[^1].Models) ? copies.First(copy => isReached(copy.Models)).When : null;
        }

        return new(merged, worst);
    }

    private Outcome TrainFixedSteps(Problem problem, Learner[] learners, Model[] models, TrainingSimulation simulation)
    {
        while (simulation.Steps < FixedSteps)
        {
            foreach (Learner learner in learners)
                learner.LearningRate = LearningRate * (1 - (double)simulation.Steps / FixedSteps);
            if (Diverges && simulation.Steps >= FixedSteps / 2)
                learners[0].LearningRate *= 100;
            simulation.Advance(StepsPerCopy);
        }

        var test = new ModelTest(problem);
        using Tensor copy = Copy(models);
        double worstAccuracy = copy.unbind().Skip(Diverges ? 1 : 0).Min(model => test.Accuracy(model));
        var worst = new Learned(FixedSteps, simulation.Time.TotalSeconds, worstAccuracy);
        simulation.FinalMerge();
        using Tensor merged = models[0].Copy();
        return new(new(FixedSteps, simulation.Time.TotalSeconds, test.Accuracy(merged)), worst);
    }

    /// <summary>Returns the values of all models, models × values.</summary>
    private static Tensor Copy(Model[] models)
    {
        using DisposeScope scope = NewDisposeScope();
        return stack(models.Select(model => model.Copy())).MoveToOuterDisposeScope();
    }

    private Learner[] CreateLearners(Problem problem)
    {
        int sharedBy = Method == AllReduce ? Workers : 1;
        Model[] models = [.. Enumerable.Range(0, Workers / sharedBy).Select(_ => new Model(problem.Net(Seed), Optimizer, sharedBy))];
        int[] labels = ByLabel ? [.. problem.Training.Answers.data<long>().Select(label => (int)label)] : [];
        return
        [
            .. from worker in Enumerable.Range(0, Workers)
               let shard = new DataShard(worker, Workers)
               let own = ByLabel
                   ? Partitions.ByLabel(shard, labels, Seed)
                   : Partitions.ByIndex(shard, (int)problem.Training.Answers.shape[0], Seed)
               select new Learner(models[worker / sharedBy], problem.Training, own) { LearningRate = LearningRate },
        ];
    }

    private TrainingSimulation Simulate(Model model, IReadOnlyList<VirtualTrainer> trainers)
    {
        DpwaOptions? options = Method == AllReduce ? null : DpwaMethods.Options(Method);
        if (Without is not null)
            options = options! with { Policies = DpwaOptions.Parse($"discovery: {{folder: .}}\npolicies: {{{Without}: off}}").Policies };

        // A small net on a slow link stands for a large one on a fast link.
        double scale = ModelSize > 0 ? model.Parameters.Layout.PayloadLength / (ModelSize * 1e6) : 1;
        var settings = new TrainingSettings
        {
            Options = options,
            Speeds = Slowdown > 1 ? [1.0 / Slowdown] : [],
            StepTime = TimeSpan.FromMilliseconds(StepTime),
            Network = new() { BytesPerSecond = Bandwidth * 1e6 / 8 * scale, Latency = 0.0001 },
            Seed = Seed,
        };
        return new(settings, trainers);
    }
}

/// <summary>The result of a <see cref="Trial"/>.</summary>
/// <param name="Merged">The model after <c>FinalMerge</c>; on the way to a target, the mean of all workers' models.</param>
/// <param name="Worst">The worst of the workers' models.</param>
internal sealed record Outcome(Learned? Merged, Learned? Worst);

/// <summary>When a model has reached an accuracy. Null instead of this record means never.</summary>
/// <param name="Steps">The steps of the last worker, which is never the slow one.</param>
/// <param name="Seconds">The virtual time.</param>
/// <param name="Accuracy">The share of right answers.</param>
internal sealed record Learned(int Steps, double Seconds, double Accuracy);
