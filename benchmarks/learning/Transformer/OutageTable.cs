using System.Globalization;
using System.Text;
using Dpwa.Benchmarks.Learning.Language;
using Dpwa.Simulation;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>Shows what the outages cost whose length is near the limit between averaging and copying.</summary>
/// <remarks>
/// The runs have no plan, so steps that a copy discards are not repeated. Nothing is cached, because engines are compared.
/// </remarks>
internal static class OutageTable
{
    public const string Name = "outages";

    private const int OutageAt = 200;

    private static readonly string[] Methods = [GossipMethods.Sparse, GossipMethods.AdPsgd];

    private static readonly (string Name, int Workers, int Steps)[] Outages =
        [("One worker, 70 steps", 1, 70), ("One worker, 150 steps", 1, 150), ("Two groups, 200 steps", 2, 200)];

    /// <summary>Trains with each method and outage, and returns the table in Markdown.</summary>
    public static string Run(string directory, int seeds)
    {
        var corpus = Corpus.Load(Path.Combine(directory, "tinyshakespeare", "input.txt"));
        var text = new StringBuilder($"""
            **Validation loss of four workers after 600 steps, with an outage from step {OutageAt} on**

            | cut off | {string.Join(" | ", Methods)} |
            |---|---|---|

            """);
        foreach ((string name, int workers, int steps) in Outages)
        {
            TimeSpan step = GossipTraining.StepTime;
            var outage = new NetworkPartition(4 - workers, 3, OutageAt * step, (OutageAt + steps) * step);
            IEnumerable<string> cells = Methods.Select(method =>
                Spread.Of(Enumerable.Range(1, seeds).Select(seed => Loss(corpus, method, outage, seed)), digits: 3));
            text.Append(CultureInfo.InvariantCulture, $"| {name} | {string.Join(" | ", cells)} |\n");
        }

        return text.ToString();
    }

    private static double Loss(Corpus corpus, string method, NetworkPartition outage, int seed)
    {
        var recipe = new Recipe { Workers = 4, Link = 1, Steps = 600, Seed = seed };
        TextLearner[] learners = [.. Enumerable.Range(0, recipe.Workers).Select(worker => new TextLearner(recipe, corpus, worker))];
        double loss = GossipTraining.Run(learners, recipe, method, outage).Loss;
        Array.ForEach(learners, learner => learner.Dispose());
        return loss;
    }
}
