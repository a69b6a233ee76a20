namespace Dpwa.Join;

/// <summary>The outcome of asking a source for its model in a <see cref="LateJoin"/>.</summary>
internal abstract record JoinOutcome
{
    /// <summary>Returns the result of a join that ends with this outcome.</summary>
    public BootstrapResult ToResult() => this switch
    {
        Copied copied => copied.Result,
        Refused refused => new() { Refusal = refused.Reason },
        Failed failed => new() { Reason = failed.Failure.Text },
        _ => default,
    };

    /// <summary>The source's model has become this worker's shared state.</summary>
    public sealed record Copied(BootstrapResult Result) : JoinOutcome;

    /// <summary>This worker must not train at all, for example because the run is another experiment.</summary>
    public sealed record Refused(string Reason) : JoinOutcome;

    /// <summary>The source has not provided a newer model. The kind of the failure tells whether a retry can help.</summary>
    public sealed record Failed(Failure Failure) : JoinOutcome;

    /// <summary>The source has nothing for this worker, and the join goes on as if it did not exist.</summary>
    public sealed record Skipped : JoinOutcome;
}
