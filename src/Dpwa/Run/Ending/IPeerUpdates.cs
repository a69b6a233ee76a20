namespace Dpwa.Run.Ending;

/// <summary>The part of a method that the end of a run needs: control over the updates from peers.</summary>
internal interface IPeerUpdates
{
    /// <summary>Whether a transfer that may change the shared state is in progress.</summary>
    bool IsExchanging => false;

    /// <summary>
    /// Starts or stops taking the peers' updates. After it has stopped, the shared state is final as soon as <see cref="IsExchanging"/> is
    /// false.
    /// </summary>
    void Accept(bool accepts);
}
