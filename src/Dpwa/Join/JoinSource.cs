using Dpwa.Progress;
using Dpwa.StateTransfer;

namespace Dpwa.Join;

/// <summary>The kinds of sources of a model, in the order in which a join tries them.</summary>
internal enum SourceKind
{
    /// <summary>The worker that has the final model of this program's last run.</summary>
    Saver,
    Peer,
    Relay,
}

/// <summary>What a joining worker knows about one source of a model. A new source has neither a model nor a failure.</summary>
internal sealed record JoinSource(SourceKind Kind, ulong Id)
{
    /// <summary>The description of its model; null if it has not been asked yet, or the last attempt has failed.</summary>
    public ModelInfo? Model { get; init; }

    /// <summary>The manifest of the relay's model; null for a worker.</summary>
    public Manifest? Manifest { get; init; }

    /// <summary>The reason why this worker must not train at all, given the run that the source has; otherwise, null.</summary>
    public string? Refusal { get; init; }

    /// <summary>Why the last request or copy has failed.</summary>
    public Failure Failure { get; init; }

    /// <summary>The number of attempts that have failed, without those at which the source was only busy.</summary>
    public int FailedAttempts { get; init; }

    /// <summary>Whether packets will bring this worker most of the source's progress without a copy.</summary>
    public bool SendsUpdates { get; init; }

    /// <summary>Whether the source's run began from the checkpoint that this worker has loaded, as each replacement does again.</summary>
    public bool BeganFromOwnCheckpoint { get; init; }

    /// <summary>Returns the source after a failed attempt.</summary>
    public JoinSource Failed(Failure failure) => this with
    {
        Model = null,
        Failure = failure,
        FailedAttempts = failure.Kind == FailureKind.Busy ? FailedAttempts : FailedAttempts + 1,
    };
}
