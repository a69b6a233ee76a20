using Dpwa.Simulation.Network;
using Dpwa.Simulation.Runs;
using Dpwa.Simulation.Training;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>Trains with the production code of Dpwa in virtual time, up to a real final merge.</summary>
internal static class GossipTraining
{
    private static readonly TimeSpan StepTime = TimeSpan.FromSeconds(0.25);

    public static Figures Run(TextLearner[] learners, Recipe recipe)
    {
        long modelBytes = learners[0].TrainedBytes;
        TrainingSimulation simulation = null!;

        // A straggler's learning rate follows the common progress, as it does in a run with a plan.
        VirtualTrainer[] trainers = [.. learners.Select((learner, i) => new VirtualTrainer(
            learner.Parameters, () => learner.Step(i == 0 && recipe.Slowdown > 1 ? simulation.Steps : simulation.StepsOf(i))))];
        simulation = new(Settings(recipe, modelBytes), trainers);
        simulation.Advance(recipe.Steps);

        TimeSpan trained = simulation.Time;
        double utilization = (double)simulation.BytesSent / recipe.Workers / modelBytes * recipe.Link / (trained / StepTime);
        double ownLoss = learners[^1].ValidationLoss();
        MergeResult merge = simulation.FinalMerge()[^1];

        // The loss is still what a user would get, so it counts.
        if (merge.Missing.Count > 0)
            Console.Error.WriteLine($"Warning: {recipe}: {merge}");
        return new(learners[^1].ValidationLoss(), ownLoss, (simulation.Time - trained) / StepTime, utilization);
    }

    private static TrainingSettings Settings(Recipe recipe, long modelBytes)
    {
        var network = new VirtualNetworkSettings();
        DpwaOptions options = GossipMethods.Options(Trial.Gossip) with
        {
            Policies = new() { OuterOptimizer = recipe.Method != Recipe.PlainGossip },
            OuterGain = recipe.Gain > 0 ? recipe.Gain : null,
        };
        if (recipe.Link > 0)
        {
            // A small model on a very slow link stands for a large one on an ordinary link. Only the small one would spend much of the
            // link on headers, and fail the rule that 64 KiB arrive within the timeout. So the timeout grows by their time on a link that
            // all workers use at once.
            double bytesPerSecond = modelBytes / (recipe.Link * StepTime.TotalSeconds);
            network = network with { BytesPerSecond = bytesPerSecond, CountsHeaders = false };
            options = options with { Timeout = options.Timeout + TimeSpan.FromSeconds(recipe.Workers * 65536 / bytesPerSecond) };
        }

        return new()
        {
            Options = options,
            Network = network,
            StepTime = StepTime,
            Stragglers = recipe.Slowdown > 1 ? new Stragglers(1, recipe.Slowdown) : null,
            Seed = recipe.Seed,
        };
    }
}
