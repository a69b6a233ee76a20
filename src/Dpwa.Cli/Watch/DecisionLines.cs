using Dpwa.Cli.Output;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace Dpwa.Cli.Watch;

/// <summary>Lays out decisions for <c>dpwa status</c> and <c>dpwa top</c>: each topic once, and its sentences beside it.</summary>
internal static class DecisionLines
{
    private const int Gap = 2;
    private static readonly Style Warning = new(Color.Yellow);
    private static readonly Style Note = new(Color.Aqua);
    private static readonly Style Dim = new(decoration: Decoration.Dim);

    /// <summary>Returns the decisions with their advice. Long sentences wrap.</summary>
    public static IRenderable Full(IReadOnlyList<ClusterDecision> decisions)
    {
        var grid = new Grid();
        grid.AddColumn(new GridColumn { Width = TopicWidth(decisions), NoWrap = true, Padding = new(0, 0, 0, 0) });
        grid.AddColumn(new GridColumn { Padding = new(0, 0, 0, 0) });
        foreach ((int i, ClusterDecision decision) in decisions.Index())
        {
            Paragraph text = new Paragraph($"{decision.Text}.").Append(decision.IsWarning ? $" {decision.Advice}" : "", Dim);
            grid.AddRow(Topic(decisions, i), text);
        }

        return grid;
    }

    /// <summary>Returns exactly one line for each decision, without advice.</summary>
    public static IEnumerable<IRenderable> Short(IReadOnlyList<ClusterDecision> decisions, int width)
    {
        int room = width - TopicWidth(decisions);
        if (room <= 1) return [];
        return decisions.Select((decision, i) => Topic(decisions, i).Append(Screen.Truncate(decision.Text, room)));
    }

    private static int TopicWidth(IReadOnlyList<ClusterDecision> decisions) =>
        decisions.Select(decision => decision.Topic.Length).DefaultIfEmpty().Max() + Gap;

    private static Paragraph Topic(IReadOnlyList<ClusterDecision> decisions, int index)
    {
        ClusterDecision decision = decisions[index];
        int width = TopicWidth(decisions);
        if (decision.IsWarning) return new(decision.Topic.PadRight(width), Warning);

        bool isRepeated = index > 0 && decisions[index - 1].Topic == decision.Topic;
        string topic = isRepeated ? "" : decision.Topic;
        return new(topic.PadRight(width), Note);
    }
}
