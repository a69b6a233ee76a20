using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Policies;

/// <summary>Tests that a worker waits for short exchanges if the data are non-IID.</summary>
public class WaitForExchangeTests
{
    private const int Workers = 4, Length = 300, Steps = 300;
    private static readonly TimeSpan StepTime = TimeSpan.FromMilliseconds(200);

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_worker_waits_for_exchanges_only_if_the_data_differ_and_only_for_a_twentieth_of_a_step(bool differ)
    {
        double longest = 0;
        int waits = 0, late = 0;
        Train(differ, result =>
        {
            longest = Math.Max(longest, result.Waited / StepTime);
            waits += result.Waited > TimeSpan.Zero ? 1 : 0;
            late += result.Waited > 0.049 * StepTime ? 1 : 0;
        });
        Assert.InRange(longest, 0, 0.05 * 1.1);
        Assert.InRange(waits, differ ? Workers * Steps / 2 : 0, differ ? Workers * Steps : 0);
        Assert.InRange(late, 0, waits / 10);
    }

    /// <summary>Trains workers that have the same aim or, if their data differ, one each.</summary>
    private static void Train(bool differ, Action<UpdateResult> stepped)
    {
        VirtualCluster cluster = Cluster();
        var random = new Random(1);
        float[][] wanted = [.. Enumerable.Range(0, Workers).Select(worker => Normal.Values(Length, differ ? worker : 0))];
        for (int worker = 0; worker < Workers; worker++)
            Begin(worker);
        cluster.Run(Steps * StepTime);

        void Begin(int worker)
        {
            cluster.UpdateSend(worker, 1);
            cluster.After(StepTime * (0.95 + 0.1 * random.NextDouble()), () =>
            {
                Span<float> model = cluster.Model(worker).Values();
                for (int i = 0; i < model.Length; i++)
                    model[i] += 0.05f * (wanted[worker][i] + random.NextSingle() - 0.5f - model[i]);
                cluster.UpdateWait(worker, 1, result =>
                {
                    stepped(result);
                    Begin(worker);
                });
            });
        }
    }

    private static VirtualCluster Cluster() => new(
        GossipMethods.Options("ad-psgd") with
        {
            Workers = [.. Enumerable.Range(0, Workers).Select(i => new WorkerAddress($"w{i}", "virtual", 1 + i))],
        },
        ParameterLayout.Flat(Length),
        seed: 1);
}
