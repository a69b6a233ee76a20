using Dpwa.Simulation;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>Trains with the production code of Dpwa in virtual time, up to a real final merge.</summary>
internal static class GossipTraining
{
    private static readonly TimeSpan StepTime = TimeSpan.FromSeconds(0.25);

    public static Figures Run(ILearner[] learners, Recipe recipe)
    {
        long modelBytes = learners[0].TrainedBytes;
        TrainingSimulation simulation = null!;
        simulation = new(Settings(recipe, modelBytes), [.. learners.Select(Trainer)]);
        if (recipe.Mishap == Mishap.LateSaver)
            simulation.Pause(worker: 0, until: 25 * StepTime);
        simulation.Advance(recipe.Steps);

        TimeSpan trained = simulation.Time;
        double utilization = (double)simulation.BytesSent / recipe.Workers / modelBytes * recipe.Link / (trained / StepTime);
        double ownLoss = learners[^1].ValidationLoss();
        var mean = new ExactMean(simulation.Cluster!);
        (int saver, MergeResult merge) = simulation.FinalMerge().Index().Single(worker => worker.Item.Saves);

        // The loss is still what a user would get, so it counts.
        if (merge.Missing.Count > 0)
            Console.Error.WriteLine($"Warning: {recipe}: {merge}");
        double loss = learners[saver].ValidationLoss();
        mean.CopyTo(learners[saver].Parameters);
        return new(loss, ownLoss, (simulation.SavedAt - trained) / StepTime, utilization, learners[saver].ValidationLoss());

        VirtualTrainer Trainer(ILearner learner, int worker)
        {
            var mishaps = new Mishaps(recipe, worker);
            return new(learner.Parameters, () =>
            {
                // A straggler's learning rate follows the common progress, as it does in a run with a plan.
                int time = worker == 0 && recipe.Slowdown > 1 ? simulation.Steps : simulation.StepsOf(worker);
                if (mishaps.RollsBack(learner.Parameters, time))
                    simulation.WeightsLoaded(worker);
                if (recipe.Optimizer == OptimizerKind.ScaledAdamW)
                    ((TextLearner)learner).Apply(simulation.Scale(worker, Dpwa.OptimizerKind.Adam, (double)time / recipe.Steps, split: 1));
                return learner.Step(time);
            });
        }
    }

    private static TrainingSettings Settings(Recipe recipe, long modelBytes)
    {
        var network = new VirtualNetworkSettings { FailureRate = recipe.Mishap == Mishap.FailingConnections ? 0.1 : 0 };
        DpwaOptions options = DpwaMethods.Options(recipe.Method) with { LearningRateFactor = recipe.Gain > 0 ? recipe.Gain : null };
        if (recipe.Link > 0)
        {
            double bytesPerSecond = modelBytes / (recipe.Link * StepTime.TotalSeconds);
            network = network with { BytesPerSecond = bytesPerSecond };

            // A small model on a very slow link stands for a large one on an ordinary link. Only the small one would fail the rule that
            // 64 KiB arrive within the timeout, so the timeout grows by their time, or by that of a whole swap, when all workers send.
            long bytes = recipe.Method is DpwaMethods.Default or DpwaMethods.Sparse ? 65536 : modelBytes;
            options = options with { Timeout = options.Timeout + TimeSpan.FromSeconds(recipe.Workers * bytes / bytesPerSecond) };
        }

        return new()
        {
            Options = options,
            Network = network,
            StepTime = StepTime,
            Speeds = recipe.Slowdown > 1 ? [1.0 / recipe.Slowdown] : [],
            Seed = recipe.Seed,
        };
    }
}
