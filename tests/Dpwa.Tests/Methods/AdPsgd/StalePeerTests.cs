using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Methods.AdPsgd;

/// <summary>
/// Tests that a worker that publishes rarely or not at all does not keep pulling the others back to its old parameters.
/// </summary>
public class StalePeerTests
{
    private const int Workers = 4;
    private const int Steps = 400;
    private const int Accident = 20;
    private const float Kept = 0.99f;
    private static readonly TimeSpan Training = TimeSpan.FromMilliseconds(20);

    public enum Trouble
    {
        None,
        Hangs,
        NotANumber,
        Slow,
    }

    public static TheoryData<string, Trouble> Cases =>
        [.. from method in GossipMethods.Names.Except(["dpwa"]) from trouble in Enum.GetValues<Trouble>().Skip(1) select (method, trouble)];

    /// <summary>That is the price of behaving like the original, and docs/concepts/methods.md names it.</summary>
    [Fact]
    public void With_the_original_method_a_hung_peer_holds_the_others_back() =>
        Assert.InRange(StepsLearned("dpwa", Trouble.Hangs), 0, Accident);

    [Theory]
    [MemberData(nameof(Cases))]
    public void Workers_keep_most_of_their_progress_despite_a_stale_peer(string method, Trouble trouble)
    {
        double healthy = StepsLearned(method, Trouble.None), others = StepsLearned(method, trouble);

        // In a push-sum, a slow worker holds much of the weight: over 20 seeds, the others keep 39 to 57 %.
        Assert.True(
            others > healthy / (method == "gosgd" && trouble == Trouble.Slow ? 3 : 2),
            $"they are where one alone is after {others:0} of {Steps} steps, and after {healthy:0} if nobody is sick");
    }

    /// <summary>Returns the steps after which a single worker is as good as the worst healthy one.</summary>
    private static double StepsLearned(string method, Trouble trouble)
    {
        DpwaOptions options = GossipMethods.Options(method) with
        {
            FetchProbability = 1,
            Seed = 1,
            Workers = [.. Enumerable.Range(0, Workers).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
        };
        var cluster = new VirtualCluster(options, ParameterLayout.Flat(100), seed: 1);
        for (int i = 0; i < Workers; i++)
            cluster.Model(i).Values().Fill(1);
        for (int step = 0; step < Steps; step++)
        {
            bool isSick = trouble != Trouble.None && step >= Accident;
            int first = isSick && (trouble == Trouble.Hangs || (trouble == Trouble.Slow && step % 20 > 0)) ? 1 : 0;
            for (int i = first; i < Workers; i++)
                cluster.UpdateSend(i, 1);
            for (int i = first; i < Workers; i++)
            {
                // A gradient step on the loss x²/2.
                foreach (ref float x in cluster.Model(i).Values())
                    x = isSick && i == 0 && trouble == Trouble.NotANumber ? float.NaN : x * Kept;
            }

            cluster.Run(Training);
            for (int i = first; i < Workers; i++)
                cluster.UpdateWait(i, 1);
        }

        return Enumerable.Range(1, Workers - 1).Min(i => Math.Log(cluster.Model(i).Values()[0]) / Math.Log(Kept));
    }
}
