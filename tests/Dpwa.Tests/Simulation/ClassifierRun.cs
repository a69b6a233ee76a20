using System.Numerics.Tensors;
using Dpwa.Simulation;
using Dpwa.Simulation.Comparisons;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Simulation;

/// <summary>The result of simulated workers that train a <see cref="SmallNet"/> with SGD.</summary>
/// <param name="Loss">The cross entropy of the mean model on all classes.</param>
/// <param name="Variance">The mean squared distance of the models from their mean.</param>
/// <param name="BytesSent">The traffic between machines.</param>
internal sealed record ClassifierRun(double Loss, double Variance, long BytesSent)
{
    private const float LearningRate = 0.1f;

    private static readonly SmallData Data = new(1);

    /// <summary>The loss of a model that guesses.</summary>
    public static double UntrainedLoss => Math.Log(SmallData.Classes);

    public static ClassifierRun Train(TrainingSettings settings, int workers, int steps, bool byLabel = false)
    {
        VirtualModel[] models = [.. Enumerable.Range(0, workers).Select(_ => new VirtualModel(ParameterLayout.Flat(SmallNet.Length)))];
        var simulation = new TrainingSimulation(settings, [.. models.Select(Trainer)]);
        simulation.Advance(steps);
        double distance = Models.ConsensusDistance(models);
        Models.Average(models);
        return new(LossOf(models[0]), distance * distance, simulation.BytesSent);

        VirtualTrainer Trainer(VirtualModel model, int rank)
        {
            SmallNet.Initialize(model.Values(), new(1));
            var random = new Random(rank);
            return new(model, () =>
            {
                float[] gradient = SmallNet.Gradient(model.Values(), Data, random, byLabel ? rank : null, batch: 16);
                TensorPrimitives.MultiplyAdd(gradient, -LearningRate, model.Values(), model.Values());
                return 1;
            });
        }
    }

    private static double LossOf(VirtualModel model)
    {
        var random = new Random(1000);
        float[] hidden = new float[SmallNet.Hidden], probabilities = new float[SmallData.Classes];
        return Enumerable.Range(0, 2000).Select(sample => sample % SmallData.Classes).Average(label =>
        {
            SmallNet.Classify(model.Values(), Data.Draw(random, label), hidden, probabilities);
            return -Math.Log(probabilities[label]);
        });
    }
}
