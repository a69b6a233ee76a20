namespace Dpwa.Methods;

/// <summary>The default rule, which selects a random peer.</summary>
internal sealed class RandomRule : GossipRule;
