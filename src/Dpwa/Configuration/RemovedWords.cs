using System.Text.RegularExpressions;

namespace Dpwa.Configuration;

/// <summary>
/// Advice for keys and values of earlier versions. They cause an error, so that no file silently changes its meaning.
/// </summary>
internal static partial class RemovedWords
{
    private const string OwnRule = "remove this line; to choose peers yourself, write a GossipRule (docs/methods.md)";
    private const string LearnsFaster = "remove this line; the default method converges faster";
    private const string SavesTraffic = "remove this line; on slow networks, parameters are now compressed automatically";

    private static readonly Dictionary<string, string> Advice = new(StringComparer.Ordinal)
    {
        ["apply"] = "remove this line; gossip averaging always keeps the whole training step",
        ["exchange"] = "set 'method' instead: ad-psgd for swap, dpwa for pull, gosgd for push_sum",
        ["graph"] = OwnRule,
        ["max_delta_norm"] = "remove this line; outliers are now rejected automatically",
        ["outer"] = "remove this line; the outer optimizer starts automatically on slow links, and 'outer_gain' sets its gain",
        ["quarantine"] = "remove this line; invalid parameters are always rejected",
        ["selector"] = OwnRule,
        ["subset"] = SavesTraffic,
        ["codec: bfloat16"] = SavesTraffic,
        ["codec: float16"] = SavesTraffic,
        ["codec: int8"] = SavesTraffic,
        ["method: elastic"] = LearnsFaster,
        ["method: gossip-push"] = "use gosgd",
        ["method: noloco"] = LearnsFaster,
        ["method: sparta"] = SavesTraffic,
        ["topology: exponential"] = OwnRule,
        ["topology: graph"] = OwnRule,
        ["topology: hypercube"] = OwnRule,
        ["topology: matching"] = OwnRule,
        ["topology: ring"] = OwnRule,
    };

    /// <summary>Returns the advice for a removed key or <c>key: value</c>, or null if there is none.</summary>
    public static string? AdviceFor(string line) => Advice.GetValueOrDefault(line);

    /// <summary>
    /// Returns the advice for a name in the removed range syntax, such as <c>w{0..3}</c>, or null for any other name.
    /// </summary>
    public static string? AdviceForName(string name) =>
        Range().IsMatch(name) ? $"{Words.Quote(name)} is no longer expanded to several workers; list each worker separately" : null;

    [GeneratedRegex(@"\{\d+\.\.\d+\}", RegexOptions.CultureInvariant)]
    private static partial Regex Range();
}
