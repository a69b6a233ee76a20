namespace Dpwa.Reconciliation;

/// <summary>The effect of an exchange on this worker's model. The first three values are part of the protocol.</summary>
internal enum ExchangeAction
{
    /// <summary>Both workers move half-way to each other.</summary>
    Average,

    /// <summary>This worker replaces its model with the peer's (state transfer).</summary>
    Adopt,

    /// <summary>The peer replaces its model with this worker's, which is unchanged.</summary>
    KeepOwn,

    /// <summary>Only this worker moves, by the factor of the method: in a pull.</summary>
    Mix,

    /// <summary>This worker replaces its model, and no later exchange can correct it: in the final merge.</summary>
    AdoptFinal,
}

/// <summary>The decisions about an exchange, which are made before any parameters are sent.</summary>
/// <param name="Action">The effect on this worker's model.</param>
internal readonly record struct ExchangePlan(ExchangeAction Action)
{
    /// <summary>The mixing factor: the peer's share of the result.</summary>
    public double Factor { get; init; } = Action switch
    {
        ExchangeAction.Adopt or ExchangeAction.AdoptFinal => 1,
        ExchangeAction.KeepOwn => 0,
        _ => 0.5,
    };

    /// <summary>Whether the other swaps in progress must change nothing afterwards, because their snapshots are then far too old.</summary>
    public bool SupersedesSwaps { get; init; } = Action == ExchangeAction.Adopt;
}
