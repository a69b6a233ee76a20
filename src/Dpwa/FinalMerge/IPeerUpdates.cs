namespace Dpwa.FinalMerge;

/// <summary>The part of a method that the end of a run needs: control over the updates from peers.</summary>
internal interface IPeerUpdates
{
    /// <summary>Whether a transfer that may change the shared state is in progress.</summary>
    bool IsExchanging => false;

    /// <summary>Whether this worker's last updates are on their way to peers. They are in neither a peer's anchor nor a residual.</summary>
    bool IsSending => false;

    /// <summary>The unpublished progress after the last step; null if the workers share no anchor.</summary>
    Residual? Residual => null;

    /// <summary>The number of a worker's last steps whose updates its unsent progress amounts to.</summary>
    int UnsentSteps => 0;

    /// <summary>The same for a worker that has had a fault, before which it may have been unable to send.</summary>
    int UnsentStepsAtFault => 0;

    /// <summary>Sends the <see cref="Residual"/> to the peers, which train on without this worker, or warns that it cannot.</summary>
    Task HandOverAsync() => Task.CompletedTask;

    /// <summary>Stops taking the peers' updates. The shared state is final as soon as <see cref="IsExchanging"/> is false.</summary>
    void StopUpdates();

    /// <summary>Drops what has arrived since a final merge. The next step then takes the peers' updates again.</summary>
    void DropLateUpdates()
    {
    }
}
