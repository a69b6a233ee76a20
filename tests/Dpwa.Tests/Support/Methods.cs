namespace Dpwa.Tests.Support;

/// <summary>Runs a theory with each gossip method: <c>[ClassData&lt;Methods&gt;]</c>.</summary>
public sealed class Methods() : TheoryData<string>(GossipMethods.Names.AsEnumerable())
{
    /// <summary>Returns the options of a method that begins an exchange in every step.</summary>
    public static DpwaOptions Options(string method) => new() { Method = method, FetchProbability = 1 };
}
