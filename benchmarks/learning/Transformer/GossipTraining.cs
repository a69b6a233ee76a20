using Dpwa.Simulation;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>Trains with the production code of Dpwa in virtual time, up to a real final merge.</summary>
internal static class GossipTraining
{
    public static readonly TimeSpan StepTime = TimeSpan.FromSeconds(0.25);

    public static Figures Run(TextLearner[] learners, Recipe recipe, string method = GossipMethods.Sparse, NetworkPartition? outage = null)
    {
        long modelBytes = learners[0].ModelBytes;
        TrainingSimulation simulation = null!;
        simulation = new(Settings(recipe, modelBytes, method, outage), [.. learners.Select(Trainer)]);
        simulation.Advance(recipe.Steps);

        TimeSpan trained = simulation.Time;
        double utilization = (double)simulation.BytesSent / recipe.Workers / modelBytes * recipe.Link / (trained / StepTime);
        double ownLoss = learners[^1].ValidationLoss();
        (int saver, MergeResult merge) = simulation.FinalMerge().Index().Single(worker => worker.Item.Saves);

        // The loss is still what a user would get, so it counts.
        if (merge.Missing.Count > 0)
            Console.Error.WriteLine($"Warning: {recipe}: {merge}");
        return new(learners[saver].ValidationLoss(), ownLoss, (simulation.SavedAt - trained) / StepTime, utilization);

        VirtualTrainer Trainer(TextLearner learner, int worker) => new(learner.Parameters, () =>
        {
            // A straggler's learning rate follows the common progress, as it does in a run with a plan.
            int time = worker == 0 && recipe.Slowdown > 1 ? simulation.Steps : simulation.StepsOf(worker);
            double progress = (double)time / recipe.Steps;
            learner.Apply(simulation.Scale(worker, OptimizerKind.Adam, slope: null, progress, split: 1, ownDataSize: 0));
            return learner.Step(time);
        });
    }

    private static TrainingSettings Settings(Recipe recipe, long modelBytes, string method, NetworkPartition? outage)
    {
        DpwaOptions options = GossipMethods.Options(method);
        double bytesPerSecond = modelBytes / (recipe.Link * StepTime.TotalSeconds);
        return new()
        {
            // A small model on a very slow link stands for a large one on an ordinary link. Only the small one would fail the rule that
            // 64 KiB arrive within the timeout, so the timeout grows by their time when all workers send.
            Options = options with { Timeout = options.Timeout + TimeSpan.FromSeconds(recipe.Workers * 65536 / bytesPerSecond) },
            Network = new() { BytesPerSecond = bytesPerSecond, Partitions = outage is null ? [] : [outage] },
            StepTime = StepTime,
            Gpu = true,
            Speeds = recipe.Slowdown > 1 ? [1.0 / recipe.Slowdown] : [],
            Seed = recipe.Seed,
        };
    }
}
