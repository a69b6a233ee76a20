namespace Dpwa.Membership;

/// <summary>
/// A choice between AD-PSGD and sparse gossip, with its precedence. Every message carries one, and a worker with <c>method: auto</c> takes
/// the greatest that it has heard before its first step. <c>default</c> is no vote.
/// </summary>
/// <param name="Value">Twice the precedence, plus 1 for sparse gossip.</param>
internal readonly record struct MethodVote(byte Value)
{
    private const int Highest = 127;

    public bool IsSparse => Value % 2 == 1;

    public string Name => IsSparse ? GossipMethods.Sparse : GossipMethods.AdPsgd;

    /// <summary>The vote for a checkpoint. It yields to a running worker, so that a resume can change the method.</summary>
    public MethodVote Saved => Value == 0 ? default : Of(Highest - 1, IsSparse);

    /// <summary>Returns the vote of a worker that can no longer change its method.</summary>
    public static MethodVote Fixed(bool isSparse) => Of(Highest, isSparse);

    /// <summary>Returns the vote of a new worker. The lower rank wins.</summary>
    public static MethodVote Proposed(bool isSparse, int rank) => Of(Math.Max(1, Highest - 2 - rank), isSparse);

    /// <summary>Returns true if two workers have different methods, and neither can change its own; otherwise, false.</summary>
    public bool Contradicts(MethodVote other) => this == Fixed(IsSparse) && other == Fixed(!IsSparse);

    private static MethodVote Of(int precedence, bool isSparse) => new((byte)(2 * precedence + (isSparse ? 1 : 0)));
}
