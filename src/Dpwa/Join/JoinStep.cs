namespace Dpwa.Join;

/// <summary>What a joining worker does next.</summary>
internal abstract record JoinStep
{
    /// <summary>It asks a source for the description of its model, after a pause if the last attempt has failed.</summary>
    public sealed record Ask(JoinSource Source) : JoinStep;

    /// <summary>It copies a source's model. If that succeeds, the join is over.</summary>
    public sealed record CopyFrom(JoinSource Source) : JoinStep;

    /// <summary>It stops waiting for all sources of a kind, and goes on with the others.</summary>
    public sealed record GiveUpOn(SourceKind Kind) : JoinStep;

    /// <summary>It goes on with the other sources, because the saver has the same weights as this worker.</summary>
    public sealed record SkipSaver : JoinStep;

    /// <summary>It starts from its own weights, because they are up to date, or no source has provided others.</summary>
    public sealed record KeepOwn : JoinStep;

    /// <summary>It must not train at all, for example because the run is another experiment.</summary>
    public sealed record Refuse(string Reason) : JoinStep;
}
