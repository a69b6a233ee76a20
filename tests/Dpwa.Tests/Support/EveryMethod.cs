namespace Dpwa.Tests.Support;

/// <summary>Runs a theory with each gossip method except <c>auto</c>, which only chooses between two of the others.</summary>
public sealed class EveryMethod() : TheoryData<string>(GossipMethods.Names.Except(["auto"]))
{
    /// <summary>Returns the options of a method that shares the model in every step.</summary>
    public static DpwaOptions Options(string method) => new() { Method = method, FetchProbability = 1 };
}

/// <summary>Runs a theory with each method in which a worker asks a peer for an exchange, and gets a response.</summary>
public sealed class PairwiseMethods() : TheoryData<string>("ad-psgd", "dpwa");

/// <summary>Runs a theory with each built-in <see cref="OneWayMethod"/>.</summary>
public sealed class OneWayMethods() : TheoryData<string>("sparse", "gosgd");
