using System.Runtime.InteropServices;
using Dpwa.Simulation;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Simulation;

/// <summary>
/// Trains eight workers with the default method on the loss ½x² without noise. In theory, the mean model then has the
/// loss ½·exp(−2ηT·v̄), with the learning rate η, T = 200 rounds, and the mean speed v̄ of the workers. So a slow or
/// silent worker costs only its own share.
/// </summary>
public class LearningTests
{
    private const int Workers = 8;
    private const int Rounds = 200;
    private const double Rate = 0.01;

    private static readonly TimeSpan Step = TimeSpan.FromSeconds(1);

    /// <param name="slow">The number of slow workers.</param>
    /// <param name="slowness">The factor by which their steps take longer.</param>
    /// <param name="exchange">The duration of an exchange, in steps.</param>
    /// <param name="tolerance">The maximum relative difference between the loss of the mean model and theory.</param>
    [Theory]
    [Slow]
    [InlineData(0, 1, 0.01, 0.05)]
    [InlineData(4, 1.05, 0.01, 0.05)]
    [InlineData(4, 1.05, 0.5, 0.05)]
    [InlineData(4, 1.05, 2, 0.05)]
    [InlineData(1, 10, 0.01, 0.05)]
    [InlineData(1, 10, 0.5, 0.05)]
    [InlineData(1, 10, 2, 0.05)]
    [InlineData(1, 100, 0.01, 0.2)]
    [InlineData(1, 1e6, 0.01, 0.2)]
    [InlineData(4, 3, 0.01, 0.05)]
    [InlineData(4, 3, 0.5, 0.05)]
    public void Workers_learn_at_the_mean_of_their_speeds(int slow, double slowness, double exchange, double tolerance)
    {
        double meanSpeed = (Workers - slow + slow / slowness) / Workers;
        double theory = 0.5 * Math.Exp(-2 * Rate * Rounds * meanSpeed);
        (double Mean, double WorstFast)[] runs = [.. Enumerable.Range(1, 5).Select(seed => Train(slow, slowness, exchange, seed))];
        double mean = runs.Average(run => run.Mean), worst = runs.Average(run => run.WorstFast);
        TestContext.Current.TestOutputHelper?.WriteLine(
            $"theory {theory:0.00000}, mean model {mean:0.00000}, worst fast worker {worst:0.00000}");
        Assert.InRange(mean, theory * (1 - tolerance), theory * (1 + tolerance));
        Assert.True(worst < 1.1 * mean, $"the worst of the fast workers has {worst:0.00000}, the mean model {mean:0.00000}");
    }

    /// <summary>Returns the loss of the mean shared state, and that of the worst worker at full speed.</summary>
    private static (double Mean, double WorstFast) Train(int slow, double slowness, double exchange, int seed)
    {
        // An exchange takes four messages: offer, acceptance, parameters, receipt.
        var network = new VirtualNetworkSettings { Latency = (exchange / 4 * Step).TotalSeconds };
        DpwaOptions options = GossipMethods.Options("ad-psgd") with
        {
            Workers = [.. Enumerable.Range(1, Workers).Select(i => new WorkerAddress($"w{i}", "virtual", i))],
            Timeout = TimeSpan.FromMinutes(1),
        };
        var cluster = new VirtualCluster(options, ParameterLayout.Flat(1), seed, network);
        for (int worker = 0; worker < Workers; worker++)
        {
            cluster.Model(worker).Values()[0] = 1;
            Begin(worker);
        }

        cluster.Run(Rounds * Step + 0.5 * Step);

        // If a worker hangs, its live model does not change, but its shared state does.
        double mean = Enumerable
            .Range(0, Workers)
            .Average(i => MemoryMarshal.Cast<byte, float>(cluster[i].Worker.Model!.Parts.Replica.Newest!.Slice(0, 4).Span)[0]);
        return (Loss(mean), Enumerable.Range(slow, Workers - slow).Max(i => Loss(cluster.Model(i).Values()[0])));

        void Begin(int worker)
        {
            cluster.UpdateSend(worker, 1);
            cluster.After(Step * (worker < slow ? slowness : 1), () =>
            {
                cluster.Model(worker).Values()[0] *= (float)(1 - Rate);
                cluster.UpdateWait(worker, 1, _ => Begin(worker));
            });
        }
    }

    private static double Loss(double x) => x * x / 2;
}
