using System.Globalization;
using Dpwa.Simulation;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning;

/// <summary>A training of LeNet: one line of results.csv.</summary>
/// <param name="Workers">The number of workers.</param>
internal sealed record Trial(int Workers)
{
    public const string AllReduce = "all-reduce";
    public const string Columns = "workers,method,optimizer,learning rate,split,slowdown,link,seed";

    // At a constant learning rate, workers with different classes forget between two exchanges. So they train for a
    // fixed number of steps, and only the accuracy at the end counts.
    private const int FixedSteps = 800, StepsPerRate = 5;

    // Models are copied often and tested rarely. Once a test succeeds, the copies since the last one are tested too.
    private const int StepsPerCopy = 5, CopiesPerTest = 5;

    /// <summary>One of the <see cref="GossipMethods"/>, or an all-reduce of the gradients.</summary>
    public string Method { get; init; } = GossipMethods.AdPsgd;

    public string Optimizer { get; init; } = Model.Sgd;

    public double LearningRate { get; init; } = 0.01;

    /// <summary>true if each worker has only samples of its own classes; false if each has a fair sample.</summary>
    public bool ByLabel { get; init; }

    /// <summary>How many times slower the first worker is.</summary>
    public int Slowdown { get; init; } = 1;

    /// <summary>Whether the model needs 32 steps to cross a link. Otherwise, links have 1 Gbit/s, and a step takes 100 ms.</summary>
    public bool HasSlowLink { get; init; }

    /// <summary>The seed of the initial model, the division of the data, the batches and the simulation.</summary>
    public int Seed { get; init; } = 1;

    /// <summary>The mean speed of the workers. A fast one has 1.</summary>
    public double MeanSpeed => (Workers - 1 + 1.0 / Slowdown) / Workers;

    /// <summary>The same training with an all-reduce. A slow worker or link would delay it, but not change what it learns.</summary>
    public Trial AsAllReduce => this with { Method = AllReduce, Slowdown = 1, HasSlowLink = false };

    /// <summary>The cells of this trial in the results.</summary>
    public override string ToString() => string.Create(
        CultureInfo.InvariantCulture,
        $"{Workers},{Method},{Optimizer},{LearningRate},{(ByLabel ? "by label" : "fair")},"
            + $"{Slowdown},{(HasSlowLink ? "slow" : "fast")},{Seed}");

    /// <summary>Trains for 800 steps while the learning rate falls to zero.</summary>
    public Outcome Run(Problem problem)
    {
        Learner[] learners = CreateLearners(problem);
        TrainingSimulation simulation = Simulate(learners);
        while (simulation.Steps < FixedSteps)
        {
            foreach (Learner learner in learners)
                learner.LearningRate = LearningRate * (1 - (double)simulation.Steps / FixedSteps);
            simulation.Advance(StepsPerRate);
        }

        var test = new ModelTest(problem);
        using Tensor copy = Copy(learners);
        double worst = copy.unbind().Min(model => test.Accuracy(model));
        simulation.FinalMerge();
        using Tensor merged = learners[0].Model.Copy();
        return new(test.Accuracy(merged), worst);
    }

    /// <summary>Returns the steps of a fast worker until all models and their mean have reached an accuracy; null for never.</summary>
    public int? StepsTo(double target, Problem problem, int maxSteps)
    {
        Learner[] learners = CreateLearners(problem);
        TrainingSimulation simulation = Simulate(learners);
        var test = new ModelTest(problem);
        bool hasMeanReached = false;
        while (simulation.Steps < maxSteps)
        {
            using DisposeScope scope = NewDisposeScope();
            var copies = new List<(int Steps, Tensor Models)>();
            while (copies.Count < CopiesPerTest)
            {
                simulation.Advance(StepsPerCopy);
                copies.Add((simulation.Steps, Copy(learners)));
            }

            hasMeanReached = hasMeanReached || test.Reaches(copies[^1].Models.mean([0]), target);
            if (hasMeanReached && AllReach(copies[^1].Models))
                return copies.First(copy => AllReach(copy.Models)).Steps;
        }

        return null;

        bool AllReach(Tensor models) => models.unbind().All(model => test.Reaches(model, target));
    }

    /// <summary>Returns the values of all models, models × values.</summary>
    private static Tensor Copy(Learner[] learners)
    {
        using DisposeScope scope = NewDisposeScope();
        return stack(learners.Select(learner => learner.Model).Distinct().Select(model => model.Copy())).MoveToOuterDisposeScope();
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

    private TrainingSimulation Simulate(Learner[] learners)
    {
        // On the slow link, the small net stands for one of 400 MB at 100 Mbit/s, with steps of a second.
        double bitsPerSecond = HasSlowLink ? 100e6 * (learners[0].Model.Parameters.Layout.PayloadLength / 400e6) : 1e9;
        var settings = new TrainingSettings
        {
            Options = Method == AllReduce ? null : GossipMethods.Options(Method),
            Speeds = Slowdown > 1 ? [1.0 / Slowdown] : [],
            StepTime = TimeSpan.FromMilliseconds(HasSlowLink ? 1000 : 100),
            Network = new() { BytesPerSecond = bitsPerSecond / 8, Latency = 0.0001 },
            Seed = Seed,
        };
        return new(settings, [.. learners.Select(learner => learner.Trainer)]);
    }
}

/// <summary>The result of a <see cref="Trial"/>.</summary>
/// <param name="Merged">The accuracy of the model after the final merge.</param>
/// <param name="Worst">That of the worst worker's model before it.</param>
internal sealed record Outcome(double Merged, double Worst)
{
    public const string Columns = "accuracy,worst accuracy";

    public static Outcome Of(double[] cells) => new(cells[0], cells[1]);

    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{Merged:0.####},{Worst:0.####}");
}
