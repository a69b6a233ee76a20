using Dpwa.Simulation.Training;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>
/// Tests workers with non-IID data, which average the optimizer's state together with the parameters.
/// </summary>
public sealed class DifferentDataTests
{
    /// <summary>Four workers pull toward −3, −1, 1 and 3. The common optimum is 0.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(5)]
    public void With_averaged_moments_workers_stay_closer_together(double slowdown)
    {
        double together = Spread(Train(slowdown, averagesMoments: true)), apart = Spread(Train(slowdown, averagesMoments: false));
        Assert.True(together < apart / 2, $"{together} with averaged moments, {apart} without");

        static double Spread(double[] models) => models.Max() - models.Min();
    }

    private static double[] Train(double slowdown, bool averagesMoments)
    {
        Bag[] nets = [.. Enumerable.Range(0, 4).Select(_ => new Bag(("w", new Parameter(zeros(1)))))];
        VirtualTrainer[] trainers = [.. nets.Select((net, i) => Trainer(net, 2 * i - 3, averagesMoments))];
        var simulation = new TrainingSimulation(
            new() { Options = GossipMethods.Options("ad-psgd"), Stragglers = new(1, slowdown) }, trainers);

        // Averages over many points in time, because exchanges are random.
        double[] models = new double[4];
        simulation.Advance(200);
        for (int i = 0; i < 20; i++)
        {
            simulation.Advance(5);
            for (int worker = 0; worker < 4; worker++)
                models[worker] += nets[worker].parameters().First().item<float>() / 20;
        }

        return models;
    }

    private static VirtualTrainer Trainer(Bag net, float best, bool averagesMoments)
    {
        Parameter w = net.parameters().First();
        SGD optimizer = optim.SGD(net.parameters(), 0.01, momentum: 0.9);
        return new(new ModuleParameterSet(net, new() { Optimizer = averagesMoments ? optimizer : null }), () =>
        {
            using DisposeScope scope = NewDisposeScope();
            optimizer.zero_grad();
            Tensor loss = (w - best).square().sum() / 2;
            loss.backward();
            optimizer.step();
            return loss.item<float>();
        });
    }
}
