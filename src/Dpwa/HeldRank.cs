namespace Dpwa;

/// <summary>The news between a worker and its <see cref="DpwaRendezvous"/>. With a launcher, files and signals carry them.</summary>
internal sealed class HeldRank
{
    /// <summary>Completes when another machine has taken over the rank.</summary>
    public required Task Lost { get; init; }

    /// <summary>Completes when <c>dpwa stop --all</c> has ordered this process to stop. The result is the user who has run it.</summary>
    public required Task<string> Stopped { get; init; }

    /// <summary>Whether the relay keeps a model of the run.</summary>
    public bool RelayHasModel { get; set; }

    /// <summary>Whether a relay or a run that had started has given the rank, so that the worker must not train alone.</summary>
    public bool ExpectsContact { get; set; }

    /// <summary>Receives the summary of a run that needs no more training, and null while the worker's latest run does.</summary>
    public required Action<RunSummary?> Report { get; init; }
}
