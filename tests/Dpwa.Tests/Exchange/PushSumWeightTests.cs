using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Exchange;

/// <summary>Tests that push-sum weight stays with the workers that train, whatever another worker does.</summary>
public class PushSumWeightTests
{
    private const int Workers = 4;
    private const int Steps = 400;
    private static readonly TimeSpan Training = TimeSpan.FromMilliseconds(20);

    public enum Trouble
    {
        None,
        NotANumber,
        NothingPublished,
        Hangs,
        Fast,
        Slow,
    }

    [Theory]
    [InlineData(Trouble.None)]
    [InlineData(Trouble.NotANumber)]
    [InlineData(Trouble.NothingPublished)]
    [InlineData(Trouble.Hangs)]
    [InlineData(Trouble.Fast)]
    [InlineData(Trouble.Slow)]
    public void Healthy_workers_keep_their_weight_and_no_push_replaces_a_model(Trouble trouble)
    {
        DpwaOptions options = GossipMethods.Options("gosgd") with
        {
            FetchProbability = 1,
            Seed = 1,
            Bootstrap = BootstrapSource.None,
            Workers = [.. Enumerable.Range(0, Workers).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
        };
        var cluster = new VirtualCluster(options, ParameterLayout.Flat(300), seed: 1);
        double most = 0, least = 1;
        int averaged = 0;
        for (int step = 0; step < Steps; step++)
        {
            for (int i = 0; i < Workers; i++)
            {
                for (int times = i > 0 ? 1 : Times(trouble, step); times > 0; times--)
                {
                    if (trouble == Trouble.NotANumber && i == 0 && step >= 20)
                        cluster.Model(0).Values()[0] = float.NaN;
                    cluster.UpdateSend(i, 1);
                    cluster.Run(Training / Workers);
                    UpdateResult result = cluster.UpdateWait(i, 1);
                    most = Math.Max(most, result.Factor);
                    averaged += i > 0 && step >= Steps / 2 && result.Outcome == UpdateOutcome.Averaged ? 1 : 0;
                }
            }

            least = Math.Min(least, Enumerable.Range(1, Workers - 1).Min(i => cluster[i].Worker.Clock.Weight));
        }

        Assert.InRange(most, 0.1, 0.8 + 1e-9);
        Assert.InRange(least, 1e-4, 1);

        // The three healthy workers still average with each other in the second half of the steps.
        Assert.InRange(averaged, Steps / 4, (Workers - 1) * Steps);
    }

    /// <summary>
    /// How much a gift counts depends on this worker's weight. If it gave some of that away meanwhile, the weighted mean of all models
    /// would move.
    /// </summary>
    [Fact]
    public async Task No_weight_is_given_away_while_a_gift_is_averaged()
    {
        DpwaOptions options = Mesh.Options with { Method = "gosgd", FetchProbability = 1, TimeProvider = new PatientTime() };
        await using var mesh = Mesh.Published(2, i => [i], options);
        DpwaConnection giver = mesh.Workers[0], receiver = mesh.Workers[1];
        lock (Inside.WeighingOf(giver))
        {
            giver.UpdateSend([0], 1);

            // The latency is known once the receiver has accepted. Then only the lock holds the gift back.
            SpinWait.SpinUntil(() => giver.Peers[0].Latency is not null);
            Assert.Equal(1, giver.Status.Weight);
        }

        Eventually.Idle(giver, receiver);
        Assert.Equal((0.5, 1.5), (giver.Status.Weight, receiver.Status.Weight));
    }

    /// <summary>Returns the number of steps that the first worker takes while the others take one.</summary>
    private static int Times(Trouble trouble, int step) => trouble switch
    {
        Trouble.NothingPublished => 0,
        Trouble.Hangs => step < 20 ? 1 : 0,
        Trouble.Fast => 10,
        Trouble.Slow => step % 20 == 0 ? 1 : 0,
        _ => 1,
    };
}
